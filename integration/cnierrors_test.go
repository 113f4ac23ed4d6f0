package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// TestFailedAdd: an ADD that can't succeed has the code that the specification of CNI gives its
// cause. Neither it nor the DEL that follows changes what the container has.
func TestFailedAdd(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create other")
	c, app, other := s.container("failed"), s.conf("node2", "app", "{}"), s.conf("node2", "other", "{}")
	env := func(iface string, more ...string) []string {
		return append([]string{"CNI_CONTAINERID=failed", "CNI_NETNS=" + nl.Path(c.netns), "CNI_IFNAME=" + iface}, more...)
	}
	has := func() string {
		t.Helper()
		out, err := c.run("sh", "-c", "ip -br -4 addr; ip route; ip -4 neigh show nud permanent")
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	if _, err := c.run("sh", "-ec", "ip link add eth0 type veth peer name theirs; ip addr add 192.0.2.1/24 dev eth0; ip link set eth0 up; ip link set theirs up"); err != nil {
		t.Fatal(err)
	}
	s.plugin("ADD", app, "", env("eth1", "CNI_ARGS=K8S_POD_NAME=box")...)
	before := has()
	runtime := func(text string) map[string]any { return with(other, "runtimeConfig", json.RawMessage(text)) }
	for _, x := range []struct {
		code int
		conf map[string]any
		env  []string
	}{
		{4, other, env("eth0")}, // another plugin's
		{4, other, env("eth1")}, // of Shoal's other network
		{4, other, env("eth.2")},
		{4, other, env("eth2", "CNI_ARGS=nonsense")},
		{7, app, env("eth2")},
		{7, with(other, "name", "nosuch"), env("eth1")},
		{7, runtime(`{"mac": "x"}`), env("eth2")},
		{7, runtime(`{"mac": "01:00:00:00:00:01"}`), env("eth2")},
		{7, runtime(`{"ips": ["x"]}`), env("eth2")},
		{7, runtime(`{"portMappings": [{"hostPort": 70000, "containerPort": 80}]}`), env("eth2")},
		{7, runtime(`{"portMappings": [{"hostPort": 80, "containerPort": 80, "protocol": "icmp"}]}`), env("eth2")},
		{6, runtime(`{"aliases": 1}`), env("eth1")},
		{6, with(other, "dns", 1), env("eth2")},
	} {
		s.plugin("ADD", x.conf, fmt.Sprintf(`"code": %d,`, x.code), x.env...)
		s.plugin("DEL", x.conf, "", x.env...)
		if after := has(); after != before {
			t.Fatalf("%v %v: the container had\n%s\nand has\n%s", x.conf, x.env, before, after)
		}
	}

	// The managers choose the name for 'net connect', and leave the lower ones to others.
	s.ok("node1", "shoal net connect other box")
	if after := has(); !strings.Contains(after, "eth2") {
		t.Errorf("after 'net connect' the container has\n%s", after)
	}
	s.ok("node1", "shoal net disconnect other box")

	// DEL removes what is there, whatever else is wrong with the configuration.
	s.plugin("DEL", with(app, "runtimeConfig", json.RawMessage(`{"mac": "x"}`)), "", env("eth1")...)
	if after := has(); strings.Contains(after, "eth1") {
		t.Errorf("after DEL the container has\n%s", after)
	}
	c.die()
	s.nothingAttached(30 * time.Second)
}
