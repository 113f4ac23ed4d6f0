package spec

import (
	"strings"
	"testing"
)

func TestMountsWith(t *testing.T) {
	for name, c := range map[string]struct {
		mounts, image, inherited, exists string
		want                             string
	}{
		"a VOLUME":                         {image: "/b /a", want: ":/a :/b"},
		"a mount at its path":              {mounts: "pg:/db/", image: "/db /srv//www", want: "pg:/db :/srv//www"},
		"a volume above it":                {mounts: "pg:/db", image: "/db/data /dbx", want: "pg:/db :/dbx"},
		"a directory above it":             {mounts: "/srv:/db:ro", image: "/db/data", want: "/srv:/db"},
		"a volume without a name above it": {mounts: "pg:/db /db/a", image: "/db/a/b", want: "pg:/db :/db/a :/db/a/b"},
		"the task has data there":          {mounts: "pg:/db", image: "/db/data", exists: "/db/data", want: "pg:/db :/db/data"},
		"inherited":                        {mounts: "/wal", image: "/db/", inherited: "/wal /db", want: "old:/wal old:/db"},
		"inherited below a named volume":   {mounts: "pg:/db", image: "/db/data", inherited: "/db/data", want: "pg:/db old:/db/data"},
		"inherited below a new VOLUME":     {image: "/db", inherited: "/db/data", want: "old:/db/data :/db"},
		"inherited, and no VOLUME":         {inherited: "/db"},
		"inherited, and another mount":     {mounts: "pg:/db", image: "/db", inherited: "/db", want: "pg:/db"},
	} {
		var task TaskSpec
		for _, text := range strings.Fields(c.mounts) {
			m, err := ParseVolume(text)
			if err != nil {
				t.Fatal(err)
			}
			task.Mounts = append(task.Mounts, m)
		}
		var inherited []Storage
		for _, dir := range strings.Fields(c.inherited) {
			inherited = append(inherited, Storage{Path: dir, Volume: "old"})
		}
		var got []string
		for _, m := range task.MountsWith(strings.Fields(c.image), inherited, func(m Mount) bool { return m.At(c.exists) }) {
			got = append(got, m.Source+":"+m.Target)
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestStorageOfAMount(t *testing.T) {
	for text, want := range map[string][2]string{
		"type=bind,src=/srv//db/,dst=/db":                                              {"/srv/db", ""},
		"type=bind,src=/tmp/db,dst=/db":                                                {"/tmp/db", ""},
		"type=bind,src=/var/run/docker.sock,dst=/d":                                    {"/var/run/docker.sock", StorageNone},
		"type=bind,src=/,dst=/host":                                                    {"/", StorageNone},
		"type=bind,src=/sys/fs/cgroup,dst=/c":                                          {"/sys/fs/cgroup", StorageNone},
		"src=pg,dst=/db":                                                               {"pg", ""},
		"src=pg,dst=/db,volume-driver=rclone":                                          {"pg", StoragePlugin},
		"src=pg,dst=/db,volume-opt=type=xfs,volume-opt=device=/dev/sdb":                {"/dev/sdb", ""},
		"src=pg,dst=/db,volume-opt=type=tmpfs,volume-opt=device=tmpfs":                 {"pg", StorageNone},
		"src=pg,dst=/db,volume-opt=type=cifs,volume-opt=device=//nas/db":               {"pg", StorageShared},
		"src=pg,dst=/db,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/srv": {"/srv", ""},
	} {
		m, err := ParseMount(text)
		if got := [2]string{m.DataSource(), m.StorageKind()}; err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", text, got, err, want)
		}
	}
}
