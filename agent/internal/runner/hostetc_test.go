package runner

import (
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

func TestNameSettingsOnTheNetworkHost(t *testing.T) {
	const conf = "# the node's\nnameserver 192.0.2.53\ndomain node.test\noptions edns0\nsortlist 192.0.2.0"
	const kept = "# the node's\n"
	etc := t.TempDir()
	for name, text := range map[string]string{"resolv.conf": conf, "hosts": "127.0.0.1 localhost\n192.0.2.9 db"} {
		if err := os.WriteFile(filepath.Join(etc, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	server := []netip.Addr{netip.MustParseAddr("2001:db8::53")}
	for name, c := range map[string]struct {
		etc        string
		spec       spec.TaskSpec
		file, want string
	}{
		"no settings": {etc: etc},
		"servers": {etc, spec.TaskSpec{DNS: server}, "resolv.conf",
			kept + "domain node.test\noptions edns0\nsortlist 192.0.2.0\nnameserver 2001:db8::53\n"},
		"search and options": {etc, spec.TaskSpec{DNSSearch: []string{"a.test", "b.test"}, DNSOptions: []string{"ndots:2"}}, "resolv.conf",
			kept + "nameserver 192.0.2.53\nsortlist 192.0.2.0\nsearch a.test b.test\noptions ndots:2\n"},
		"no search domains": {etc, spec.TaskSpec{DNSSearch: []string{"."}}, "resolv.conf",
			kept + "nameserver 192.0.2.53\noptions edns0\nsortlist 192.0.2.0\n"},
		"extra hosts": {etc, spec.TaskSpec{ExtraHosts: []string{"db:192.0.2.1", "me:host-gateway"}}, "hosts",
			"192.0.2.1\tdb\n192.0.2.7\tme\n127.0.0.1 localhost\n192.0.2.9 db"},
		"a node without the file": {t.TempDir(), spec.TaskSpec{DNS: server}, "resolv.conf", "nameserver 2001:db8::53\n"},
	} {
		var task runtime.Task
		if err := editNodeFiles(&task, c.spec, netip.MustParseAddr("192.0.2.7"), c.etc); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := string(task.ResolvConf) + string(task.Hosts); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		for _, file := range []string{"resolv.conf", "hosts"} {
			if slices.Contains(task.OwnEtc, file) != (file == c.file) {
				t.Errorf("%s: the task's own files are %q, want %q", name, task.OwnEtc, c.file)
			}
		}
	}
}
