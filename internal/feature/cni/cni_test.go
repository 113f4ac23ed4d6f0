package cni

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/containernetworking/cni/pkg/skel"
	"github.com/containernetworking/cni/pkg/types"
)

func args(stdin, env string) *skel.CmdArgs {
	return &skel.CmdArgs{ContainerID: "3f0c1d5b92aa7788", Netns: "/run/netns/x", IfName: "eth0", Args: env, StdinData: []byte(stdin)}
}

// TestParse: the ways in which podman, nerdctl and cnitool give the same options.
func TestParse(t *testing.T) {
	for _, c := range []struct{ stdin, env, want string }{
		{`{"name": "app", "type": "shoal-cni"}`, "", "cni-3f0c1d5b92aa on app: [] [] mac= ports=[]"},
		{`{"name": "app", "network": "db"}`, "IgnoreUnknown=1;K8S_POD_NAME=web;FOO=bar", "web on db: [] [] mac= ports=[]"},
		{`{"name": "app", "runtimeConfig": {"aliases": {"app": ["web", "www", "www"], "db": ["no"]}, "ips": ["10.0.1.9/24", "fd00::9"], "mac": "02:00:00:00:00:0A"}}`, "K8S_POD_NAME=web",
			"web on app: [www] [10.0.1.9 fd00::9] mac=02:00:00:00:00:0a ports=[]"},
		{`{"name": "app", "runtimeConfig": {"aliases": ["www"]}}`, "IP=10.0.1.9;MAC=02:00:00:00:00:0a", "cni-3f0c1d5b92aa on app: [www] [10.0.1.9] mac=02:00:00:00:00:0a ports=[]"},
		{`{"name": "app", "runtimeConfig": {"portMappings": [{"hostPort": 8080, "containerPort": 80, "protocol": "TCP", "hostIP": "0.0.0.0"}, {"hostPort": 53, "containerPort": 53, "protocol": "udp", "hostIP": "127.0.0.1"}]}}`, "",
			"cni-3f0c1d5b92aa on app: [] [] mac= ports=[*:8080->80/tcp (host) 127.0.0.1:53->53/udp (host)]"},
		{`{"name": "app", "args": {"cni": {"ips": ["10.0.1.9"], "mac": "02:00:00:00:00:0b"}}}`, "MAC=02:00:00:00:00:0a", "cni-3f0c1d5b92aa on app: [] [10.0.1.9] mac=02:00:00:00:00:0b ports=[]"},
		{`{"name": "app", "args": {"cni": {"mac": "02:00:00:00:00:0b"}}, "runtimeConfig": {"mac": "02:00:00:00:00:0c"}}`, "", "cni-3f0c1d5b92aa on app: [] [] mac=02:00:00:00:00:0c ports=[]"},
		{`{"name": "app", "runtimeConfig": {"portMappings": [{"hostPort": 8080, "containerPort": 80, "hostIP": "0.0.0.0"}, {"hostPort": 8080, "containerPort": 80, "hostIP": "::"}]}}`, "",
			"cni-3f0c1d5b92aa on app: [] [] mac= ports=[*:8080->80/tcp (host)]"},
		{`{"name": "app"}`, "K8S_POD_NAME=10.0.0.1", "cni-3f0c1d5b92aa on app: [] [] mac= ports=[]"},
	} {
		r, err := parse(args(c.stdin, c.env))
		if got := fmt.Sprintf("%s on %s: %v %v mac=%s ports=%v", r.name, r.at.Network, r.at.Aliases, r.at.Addrs, r.at.MAC, r.ports); err != nil || got != c.want {
			t.Errorf("%s %s:\n%s, %v, want\n%s", c.stdin, c.env, got, err, c.want)
		}
	}
	for stdin, want := range map[string]string{
		`{`: "can't decode",
		`{"name": "app", "runtimeConfig": {"aliases": 1}}`:                                                    "can't decode",
		`{"name": "app", "runtimeConfig": {"ips": ["x"]}}`:                                                    `static address "x"`,
		`{"name": "app", "runtimeConfig": {"mac": "x"}}`:                                                      `MAC address "x"`,
		`{"name": "app", "runtimeConfig": {"portMappings": [{"hostPort": 70000, "containerPort": 80}]}}`:      "use 1 to 65535",
		`{"name": "app", "runtimeConfig": {"portMappings": [{"hostPort": 0, "containerPort": 80}]}}`:          "use 1 to 65535",
		`{"name": "app", "runtimeConfig": {"portMappings": [{"hostPort": 80}]}}`:                              "use 1 to 65535",
		`{"name": "app", "runtimeConfig": {"portMappings": [{"hostPort":1,"containerPort":1,"hostIP":"x"}]}}`: "is not an IP address",
	} {
		if _, err := parse(args(stdin, "")); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", stdin, err, want)
		}
	}
}

// TestNerdctlName: nerdctl runs plugins in the container's bundle.
func TestNerdctlName(t *testing.T) {
	t.Chdir(t.TempDir())
	for config, want := range map[string]string{
		`{"ociVersion": "1.2.1", "annotations": {"nerdctl/name": "web", "nerdctl/hostname": "3f0c1d5b92aa"}}`: "web",
		`{"annotations": {}}`: "cni-3f0c1d5b92aa",
		`{`:                   "cni-3f0c1d5b92aa",
	} {
		if err := os.WriteFile("config.json", []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		if r, err := parse(args(`{"name": "app"}`, "IgnoreUnknown=1;NERDCTL_CNI_DHCP_HOSTNAME=3f0c1d5b92aa")); err != nil || r.name != want {
			t.Errorf("%s: name %q, %v, want %q", config, r.name, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(`{"name": "app", "runtimeConfig": {"aliases": {"app": ["a"]}, "ips": ["10.0.1.9/24"], "mac": "02:00:00:00:00:0A"}}`, "IP=1;MAC=2")
	f.Fuzz(func(t *testing.T, stdin, env string) {
		if r, err := parse(args(stdin, env)); err == nil && r.name == "" {
			t.Errorf("%q, %q: no name", stdin, env)
		}
	})
}

func TestList(t *testing.T) {
	b, err := List("app", "/run/x.sock")
	if err != nil {
		t.Fatal(err)
	}
	var list struct {
		CNIVersion, Name string
		Plugins          []struct {
			Type, Socket string
			Capabilities map[string]bool
		}
	}
	if err := json.Unmarshal(b, &list); err != nil || list.CNIVersion != "1.0.0" || list.Name != "app" || len(list.Plugins) != 1 ||
		list.Plugins[0].Type != Plugin || list.Plugins[0].Socket != "/run/x.sock" || !list.Plugins[0].Capabilities["portMappings"] {
		t.Errorf("%s, %v", b, err)
	}
	// The packages and the manifest for Kubernetes have it, too.
	if b, err = List("app", ""); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"../../../deploy/package/app.conflist", "../../../deploy/kubernetes/shoal.yaml"} {
		if has, err := os.ReadFile(name); err != nil || !strings.Contains(strings.ReplaceAll(string(has), "\n    ", "\n"), string(b)) && string(has) != string(b) {
			t.Errorf("%s doesn't have this configuration: %s, %v", name, b, err)
		}
	}
}

// TestNoAnswer: an agent that is dead or silent is an error in time that says what to do. DEL of a
// container that is gone succeeds, because the agent frees its addresses by itself.
func TestNoAnswer(t *testing.T) {
	silent := filepath.Join(t.TempDir(), "silent.sock")
	ln, err := net.Listen("unix", silent)
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for socket, want := range map[string]string{silent: "didn't finish within 200ms", filepath.Join(t.TempDir(), "none.sock"): "systemctl start shoal"} {
		p := plugin{socket}
		for name, fn := range map[string]func(context.Context, *call) error{"ADD": p.add, "DEL": p.del, "GC": p.gc, "STATUS": p.status} {
			a := args(`{"cniVersion": "1.1.0", "name": "app"}`, "")
			a.Netns = t.TempDir() // is there
			err := p.with(200*time.Millisecond, fn)(a)
			var told *types.Error
			if !errors.As(err, &told) || !strings.Contains(told.Msg, want) {
				t.Errorf("%s by %s: %v, want %q", name, filepath.Base(socket), err, want)
			}
		}
		if err := p.with(200*time.Millisecond, p.del)(args(`{"name": "app"}`, "")); err != nil {
			t.Errorf("DEL of a container that is gone: %v", err)
		}
	}
}

// TestLabels: labels come from the configuration, and from podman's database unless it is damaged.
func TestLabels(t *testing.T) {
	r, err := parse(args(`{"name": "app", "labels": {"a": "1", "b": "1", "long": "`+strings.Repeat("x", 600)+`"}, "args": {"cni": {"labels": [{"key": "b", "value": "2"}]}}}`, ""))
	if got := fmt.Sprint(r.labels(t.Context())); err != nil || got != "map[a:1 b:2]" {
		t.Errorf("labels %s, %v", got, err)
	}
	root := t.TempDir()
	if err := errors.Join(os.Mkdir(root+"/libpod", 0o700), os.WriteFile(root+"/libpod/bolt_state.db", make([]byte, 1<<15), 0o600)); err != nil {
		t.Fatal(err)
	}
	if labels, err := podmanLabels(root, "x"); err == nil {
		t.Errorf("a damaged database has labels %v", labels)
	}
}

// TestBadPrevResult: CHECK rejects what is no result.
func TestBadPrevResult(t *testing.T) {
	p := plugin{filepath.Join(t.TempDir(), "none.sock")}
	for _, prev := range []string{`null`, `{"ips": [null]}`, `{"interfaces": [null]}`, `{"ips": 1}`} {
		err := p.with(time.Minute, p.check)(args(`{"cniVersion": "1.1.0", "name": "app", "prevResult": `+prev+`}`, ""))
		if err == nil || !strings.Contains(err.Error(), "prevResult") {
			t.Errorf("%s: %v", prev, err)
		}
	}
}
