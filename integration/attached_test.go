package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	types100 "github.com/containernetworking/cni/pkg/types/100"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// container is a network namespace that is not Shoal's, as a container runtime makes one.
type container struct {
	site
	netns string
}

func (s site) container(name string) container {
	s.Helper()
	c := container{s, fmt.Sprintf("%s-ctr-%s", s.Name, name)}
	if err := nl.Create(c.netns); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(c.die)
	return c
}

// die ends it, without a word to anybody.
func (c container) die() { _ = nl.Remove(c.netns) }

// run runs a command in it, with Shoal's name server.
func (c container) run(args ...string) (string, error) {
	dir := filepath.Join("/etc/netns", c.netns) // ip-netns(8) mounts what is there over /etc
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(filepath.Join(dir, "resolv.conf"), []byte("nameserver 127.0.0.11\noptions ndots:0\n"), 0o644)); err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	out, err := exec.Command("ip", append([]string{"netns", "exec", c.netns}, args...)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

// conf is the plugin's configuration for a network, as a runtime gives it, by way of a node's agent.
func (s site) conf(node, network, runtime string) map[string]any {
	s.Helper()
	var list struct {
		Name    string
		Plugins []map[string]any
	}
	if err := json.Unmarshal([]byte(s.ok(node, "shoal net conflist %s", network)), &list); err != nil || len(list.Plugins) != 1 {
		s.Fatalf("%+v, %v", list, err)
	}
	return with(with(with(list.Plugins[0], "name", list.Name), "cniVersion", "1.1.0"), "runtimeConfig", json.RawMessage(runtime))
}

func with(conf map[string]any, key string, value any) map[string]any {
	conf = maps.Clone(conf)
	conf[key] = value
	return conf
}

// plugin runs the CNI plugin, which must succeed unless its error is wanted.
func (s site) plugin(command string, conf map[string]any, want string, env ...string) (res types100.Result) {
	s.Helper()
	in, err := json.Marshal(conf)
	if err != nil {
		s.Fatal(err)
	}
	cmd := exec.Command(filepath.Join(bin, "shoal"))
	cmd.Args = []string{"/opt/cni/bin/shoal-cni"}
	cmd.Env = append([]string{"CNI_COMMAND=" + command, "CNI_PATH=/opt/cni/bin"}, env...)
	cmd.Stdin = bytes.NewReader(in)
	out, err := cmd.Output()
	switch {
	case want != "":
		if err == nil || !strings.Contains(string(out), want) {
			s.Errorf("%s: %v: %s, want %q", command, err, out, want)
		}
	case err != nil:
		s.Fatalf("%s: %v: %s", command, err, out)
	case len(out) > 0:
		if err := json.Unmarshal(out, &res); err != nil {
			s.Fatalf("%s: %v: %s", command, err, out)
		}
	}
	return res
}

func (c container) plugin(command string, conf map[string]any, id, iface, args string) types100.Result {
	c.Helper()
	return c.site.plugin(command, conf, "", "CNI_CONTAINERID="+id, "CNI_NETNS="+nl.Path(c.netns), "CNI_IFNAME="+iface, "CNI_ARGS="+args)
}

// TestForeignNamespace: a network namespace of another program has an address, names and virtual
// IPs like a task, may not use another's address, outlives the agent, and leaves nothing.
func TestForeignNamespace(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create --subnet 10.91.0.0/24 app")
	s.ok("node1", "shoal net create other")
	s.whoami("web", 2, "--network app")
	s.ok("node1", "shoal run -d --name c --network app -- sleep 1000")
	s.ok("node1", "shoal run -d --name apart --network other -- sleep 1000")
	box := s.container("box")
	const id = "0123456789abcdef"
	args := "IgnoreUnknown=1;K8S_POD_NAME=box;MAC=02:00:00:00:00:07"
	conf := s.conf("node2", "app", `{"aliases": {"app": ["crate"]}, "portMappings": [{"hostPort": 18099, "containerPort": 80, "protocol": "tcp"}]}`)
	s.plugin("STATUS", conf, "")
	made := box.plugin("ADD", conf, id, "eth0", args)
	if len(made.IPs) != 1 || len(made.Interfaces) != 1 || made.Interfaces[0].Mac != "02:00:00:00:00:07" || fmt.Sprint(made.DNS.Nameservers) != "[127.0.0.11]" {
		t.Fatalf("ADD: %+v", made)
	}
	addr := made.IPs[0].Address.IP.String()
	box.plugin("CHECK", with(conf, "prevResult", made), id, "eth0", args)
	if got := s.ok("node1", "shoal ps --all --filter name=^box$ --format '{{.Name}} {{.Node}} {{.Note}}'"); got != "box node2 container of cni 0123456789ab" {
		t.Errorf("ps: %q", got)
	}
	if got, err := box.run("cat", "/sys/class/net/eth0/address"); err != nil || got != "02:00:00:00:00:07" {
		t.Errorf("MAC address %q, %v", got, err)
	}
	reach := func() {
		t.Helper()
		if _, err := box.run("curl", "-sS", "-m", "5", "http://web/"); err != nil {
			t.Error(err)
		}
		for _, name := range []string{"box", "crate"} {
			if got := s.ok("node1", "shoal exec c getent hosts %s", name); !strings.HasPrefix(got, addr+" ") {
				t.Errorf("%s is %q, want %s", name, got, addr)
			}
		}
		s.ok("node1", "shoal exec c ping -c 1 -W 5 box")
	}
	reach()
	if r := s.on("node1", words("shoal exec apart ping -c 1 -W 1 "+addr)...); r.code == 0 {
		t.Error("a task of another network reaches it")
	}
	// It has every right over its own namespace, and still sends only as itself.
	if _, err := box.run("ip", "addr", "add", "10.91.0.200/32", "dev", "lo"); err != nil {
		t.Fatal(err)
	}
	if got, err := box.run("ping", "-I", "10.91.0.200", "-c", "1", "-W", "1", s.task("c").Attachments[0].Addrs[0]); err == nil {
		t.Errorf("it sends with another's address: %s", got)
	}
	// A stateful firewall of its own works, here and in all that follows.
	if _, err := box.run("nft", "add table inet own; add chain inet own in { type filter hook input priority 0; }; "+
		"add rule inet own in iifname eth0 tcp sport 80 ct state != established drop"); err != nil {
		t.Fatal(err)
	}
	reach()
	s.fails("node1", "container of another program", "shoal exec box true")
	second := s.conf("node2", "other", "{}")
	if got := box.plugin("ADD", second, id, "eth3", args); len(got.IPs) != 1 || got.Interfaces[0].Name != "eth3" {
		t.Errorf("a second network: %+v", got)
	}
	s.ok("node1", "shoal exec apart ping -c 1 -W 5 box")
	box.plugin("DEL", second, id, "eth3", args)
	// What it asks while the agent is away waits for the next one.
	s.endAgent("node2", slow(20*time.Second))
	asked := make(chan string, 1)
	go func() {
		out, err := box.run("dig", "+short", "+tries=1", "+time=60", "@127.0.0.11", "c")
		asked <- fmt.Sprint(out, " ", err)
	}()
	if err := s.Start(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	if got, want := <-asked, s.task("c").Attachments[0].Addrs[0]+" <nil>"; got != want {
		t.Errorf("a name asked for without an agent: %s, want %s", got, want)
	}
	reach()
	if got, err := box.run("ip", "-br", "addr", "show", "dev", "lo"); err != nil || !strings.Contains(got, "10.91.0.200") {
		t.Errorf("the agent has removed what is the container's own: %s, %v", got, err)
	}

	// DEL and GC leave the namespace as it was, its death needs neither.
	box.plugin("DEL", conf, id, "eth0", args)
	box.plugin("DEL", conf, id, "eth0", args)
	if got, err := box.run("ip", "-br", "link"); err != nil || strings.Contains(got, "eth") {
		t.Errorf("after DEL it has %s, %v", got, err)
	}
	box.plugin("ADD", conf, id, "eth0", args)
	lost := s.container("lost")
	lost.plugin("ADD", s.conf("node2", "app", "{}"), "lost", "eth0", "")
	s.plugin("GC", with(conf, "cni.dev/valid-attachments", []any{map[string]string{"containerID": id, "ifname": "eth0"}}), "")
	if got := s.ok("node1", "shoal ps --all --filter node=node2 --format {{.Name}}"); strings.Contains(got, "cni-lost") || !strings.Contains(got, "box") {
		t.Errorf("after GC there are %q", got)
	}
	box.die()
	s.eventually(20*time.Second, func() error {
		if got := s.ok("node1", "shoal ps --all --filter name=^box$ -q"); got != "" {
			return errors.New("it is still known after its end")
		}
		if strings.Contains(s.namespaces(), "attached") {
			return fmt.Errorf("namespaces left: %s", s.namespaces())
		}
		return nil
	})
}
