package spec

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
)

func TestTemplates(t *testing.T) {
	sp := ServiceSpec{Name: "web", EndpointMode: EndpointModeVIP, Labels: map[string]string{"tier": "front"},
		Networks: []NetworkAttachment{{Network: "n"}}, Task: TaskSpec{Command: []string{"a", "{{.Task.Slot}}"}}}
	task := Task{ID: "t1", Name: "web.2.t1", Slot: 2}
	for in, want := range map[string]string{
		"plain":                            "plain",
		"{{.Service.ID}}":                  "s1",
		"{{.Service.Name}}":                "web",
		"{{.Service.Labels.tier}}":         "front",
		`{{index .Service.Labels "tier"}}`: "front",
		"{{.Node.ID}}-{{.Node.Hostname}}":  "n1-node7",
		"{{.Task.ID}} {{.Task.Name}}":      "t1 web.2.t1",
		"{{ .Task.Slot }}":                 "2",
		"{{.Node.Platform.OS}}":            "linux",
		`{{"{{"}}`:                         "{{",
		"{ {":                              "{ {",
	} {
		sp.Task.Env = []string{"X=" + in}
		if err := sp.Validate(); err != nil {
			t.Errorf("%s: %v", in, err)
		}
		got, err := sp.Task.Expand(NewTemplateContext(Service{ID: "s1", Spec: sp}, Node{ID: "n1", Name: "node7"}, task))
		if err != nil || got.Env[0] != "X="+want || got.Command[1] != "{{.Task.Slot}}" {
			t.Errorf("%s: %q, %v, want %q", in, got.Env, err, want)
		}
	}
	for in, want := range map[string]string{
		"{{.Service.Nix}}": "Nix", "{{": "environment X", "{{.Foo}}": "Foo", "{{json .}}": "json", "{{.Service.Labels.none}}": "none", "{{.Task.Slot": "environment X", "{{range 200000}}x{{end}}": "longer than 131072 bytes",
	} {
		sp.Task.Env = []string{"X=" + in}
		if err := sp.Validate(); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "service web: environment X") {
			t.Errorf("%s: %v", in, err)
		}
	}
	sp.Task.Env = nil
	for host, ok := range map[string]bool{"{{.Node.Hostname}}-{{.Task.Slot}}": true, "{{.Service.Name}}": true, "{{.Task.Name}}": true, "{{.Task.Slot}}_": false, "{{.X}}": false, "{{.Service.Labels}}": false} {
		sp.Task.Hostname = host
		if err := sp.Validate(); (err == nil) != ok {
			t.Errorf("hostname %s: %v", host, err)
		}
	}
}

// TestMountTemplates: a volume for each replica.
func TestMountTemplates(t *testing.T) {
	sp := ServiceSpec{Name: "db", EndpointMode: EndpointModeVIP, Networks: []NetworkAttachment{{Network: "n"}}, Task: TaskSpec{Container: Container{Image: "postgres"}}}
	for in, want := range map[string]string{
		"source=data-{{.Task.Slot}},target=/data":                                  "volume data-2 /data",
		"source={{.Service.Name}},target=/srv/{{.Node.Hostname}}":                  "volume db /srv/node7",
		"type=bind,source=/srv/{{.Service.Name}}/{{.Task.Slot}},target=/data":      "bind /srv/db/2 /data",
		"type=bind,source={{index .Service.Labels `dir`}}/db,target=/data":         "bind /mnt/db /data",
		"source=data-{{.Task.Slott}},target=/data":                                 "can't evaluate field Slott",
		"source=data-{{.Task.Slot,target=/data":                                    "volume name",
		"source=../{{.Task.Slot}},target=/data":                                    "volume name",
		"source={{index .Service.Labels `dir`}},target=/data":                      "volume name",
		"source=data,target=data/{{.Task.Slot}}":                                   "want an absolute path",
		"type=bind,source={{.Service.Name}},target=/data":                          "want an absolute path on the node",
		"source=data-{{if eq .Task.Slot 1}}a{{else}}b{{end}},target=/{{.Task.ID}}": "volume data-b /t1",
	} {
		sp.Labels = map[string]string{"dir": "/mnt"}
		m, err := ParseMount(in)
		if err == nil {
			sp.Task.Mounts = []Mount{m}
			err = sp.Validate()
		}
		if err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", in, err, want)
			}
			continue
		}
		got, err := sp.Task.Expand(NewTemplateContext(Service{ID: "s1", Spec: sp}, Node{ID: "n1", Name: "node7"}, Task{ID: "t1", Name: "db.2.t1", Slot: 2}))
		if err != nil {
			t.Errorf("%s: %v", in, err)
			continue
		}
		if x := got.Mounts[0]; x.Type+" "+x.Source+" "+x.Target != want || !sp.Task.WritesNode() {
			t.Errorf("%s: %+v, want %s", in, x, want)
		}
	}
	// Two mounts that have one place only once the templates are filled in.
	sp.Task.Mounts = []Mount{{Type: MountVolume, Source: "aa", Target: "/{{.Service.Name}}"}, {Type: MountVolume, Source: "bb", Target: "/db"}}
	if err := sp.Validate(); err == nil || !strings.Contains(err.Error(), "two mounts at /db") {
		t.Error(err)
	}
}

// TestFiles: secrets and configs with templates know what Docker's know.
func TestFiles(t *testing.T) {
	task := TaskSpec{Env: []string{"DOMAIN=a.test", "UNSET"}, Container: Container{Image: "app"}, Secrets: []BlobRef{{Name: "pw"}}, Configs: []BlobRef{{Name: "site", Target: "/etc/site"}, {Name: "other"}}}
	c := NewTemplateContext(Service{Spec: ServiceSpec{Name: "web"}}, Node{Name: "node7"}, Task{Slot: 2})
	for text, want := range map[string]string{
		"{{.Service.Name}}-{{.Task.Slot}}.{{env `DOMAIN`}}{{env `UNSET`}}{{env `NONE`}} {{.Node.Hostname}}": "web-2.a.test node7",
		"{{secret `pw`}} {{config `/etc/site`}}":                                                            "{{raw}} {{config `/etc/site`}}", // no template of another is filled in
		"{{secret `/run/secrets/pw`}}":                                                                      "{{raw}}",
		"{{secret `site`}}":                                                                                 "config site: can't expand the template: error calling secret: the task has no secret with target site",
		"{{.Task.Slott}}":                                                                                   "can't evaluate field Slott",
		"{{range 20000}}" + strings.Repeat("x", 100) + "{{end}}":                                            "its result is longer than 1024000 bytes",
		"{{": "can't expand the template",
	} {
		blobs := []Blob{{Kind: KindSecret, Name: "pw", Data: []byte("{{raw}}")}, {Kind: KindConfig, Name: "site", Data: []byte(text), Templating: TemplatingGo}, {Kind: KindConfig, Name: "other", Data: []byte("{{plain}}")}}
		want = strings.ReplaceAll(want, "{{config `/etc/site`}}", text)
		got, err := task.Files(blobs, c)
		if err != nil {
			if !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v, want %s", text, err, want)
			}
			continue
		}
		if string(got[0]) != "{{raw}}" || string(got[1]) != want || string(got[2]) != "{{plain}}" {
			t.Errorf("%s: %q, want %q", text, got, want)
		}
	}
	if _, err := task.Files(nil, c); err == nil {
		t.Error("contents are missing")
	}
	if err := (Blob{Kind: KindConfig, Name: "x", Data: []byte("x"), Templating: "jinja"}).Validate(); err == nil || !strings.Contains(err.Error(), "use golang") {
		t.Error(err)
	}
}

func TestOnPlatform(t *testing.T) {
	for _, c := range []struct {
		of   []string
		node string
		want bool
	}{
		{nil, "linux/amd64", true}, {[]string{"linux/amd64"}, "linux/amd64", true}, {[]string{"linux/x86_64"}, "linux/amd64", true}, {[]string{"linux/arm64"}, "linux/amd64", false},
		{[]string{"linux/arm64", "linux/"}, "linux/amd64", true}, {[]string{"linux/arm"}, "linux/arm/v7", true}, {[]string{"/aarch64"}, "linux/arm64", true}, {[]string{"windows/amd64"}, "linux/amd64", false},
		{[]string{"linux/amd64"}, "", true},
	} {
		if got := OnPlatform(c.of, c.node); got != c.want {
			t.Errorf("%v on %q: %v", c.of, c.node, got)
		}
	}
}

// TestUnderscores: host names may have them, as in Docker, which older managers refuse.
func TestUnderscores(t *testing.T) {
	for _, c := range []struct {
		task  TaskSpec
		level int
	}{
		{TaskSpec{Hostname: "web-1"}, 0},
		{TaskSpec{Hostname: "my_web"}, levels.V0_2},
		{TaskSpec{Hostname: "{{.Service.Name}}-{{.Task.Slot}}"}, levels.V0_2},
		{TaskSpec{Hostname: "h{{.Task.Slot}}"}, 0},
		{TaskSpec{ExtraHosts: []string{"my_db:192.0.2.1"}}, levels.V0_2},
		{TaskSpec{ExtraHosts: []string{"db:192.0.2.1"}}, 0},
	} {
		c.task.Command = []string{"true"}
		s := ServiceSpec{Name: "shop_web", Replicas: 1, EndpointMode: EndpointModeVIP, Task: c.task}
		if err := s.Validate(); err != nil {
			t.Errorf("%q %q: %v", c.task.Hostname, c.task.ExtraHosts, err)
		}
		if level, what := s.NeedsLevel(); level != c.level {
			t.Errorf("%q %q: level %d (%s), want %d", c.task.Hostname, c.task.ExtraHosts, level, what, c.level)
		}
	}
}

// TestSwarmTemplates: join has the form of a swarm and that of Docker's command, and the slot is text or a number.
func TestSwarmTemplates(t *testing.T) {
	for text, c := range map[string]struct {
		want  string
		level int
	}{
		`{{join "-" .Service.Name .Task.Slot}}`: {"web-1", levels.V0_3},
		`{{if eq .Task.Slot "1"}}first{{end}}`:  {"first", levels.V0_3},
		`{{if eq .Task.Slot 1}}first{{end}}`:    {"first", 0},
		`{{join (split "a.b" ".") "-"}}`:        {"a-b", 0},
	} {
		s := ServiceSpec{Name: "web", Task: TaskSpec{Command: []string{"true"}, Env: []string{"A=" + text}}}
		got, err := s.sample()
		if level, _ := s.NeedsLevel(); err != nil || got.Env[0] != "A="+c.want || level != c.level {
			t.Errorf("%s: %v, %q at level %d, want %v", text, err, got.Env, level, c)
		}
	}
}
