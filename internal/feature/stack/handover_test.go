package stack

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/rollout"
	"github.com/shoalnet/shoal/spec"
)

// TestHandOver: a port moves only from a service that gives it up, and not before that service may change.
func TestHandOver(t *testing.T) {
	tcp := func(numbers ...uint16) (out []spec.Port) {
		for _, n := range numbers {
			out = append(out, spec.Port{Published: n, Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress})
		}
		return out
	}
	now := cluster{services: map[string]*shoalv1.Service{}}
	for name, ports := range map[string][2][]spec.Port{
		"www": {tcp(80, 81), tcp(80, 81)}, "dynamic": {tcp(0), tcp(30000)}, "outside": {tcp(82), tcp(82)},
	} {
		now.services[name] = &shoalv1.Service{Spec: &shoalv1.ServiceSpec{Name: name, Ports: api.Ports(ports[0])}, Ports: api.Ports(ports[1])}
	}
	p := &Plan{services: map[string]*servicePlan{}}
	add := func(name string, ports []spec.Port, needs ...rollout.Need) {
		p.add(&servicePlan{name: name, is: now.services[name], want: spec.ServiceSpec{Ports: ports}, updated: true, needs: needs})
	}
	migrated := rollout.Need{Service: "migrate", Condition: rollout.Completed}
	add("migrate", nil)
	add("www", tcp(81), migrated, rollout.Need{Service: "proxy"})
	add("dynamic", tcp(0))
	add("proxy", tcp(80))
	for name, port := range map[string]uint16{"kept": 81, "allocated": 30000, "foreign": 82} {
		add(name, tcp(port))
	}
	p.handOver(now)
	proxy := p.services["proxy"]
	if !slices.Equal(proxy.takes, []portMove{{holder: "www", port: tcp(80)[0]}}) || !slices.Equal(proxy.needs, []rollout.Need{migrated}) {
		t.Errorf("proxy takes %v after %v", proxy.takes, proxy.needs)
	}
	if left := withoutPorts(now.services["www"], proxy.takes).Spec.Ports; len(left) != 1 || left[0].Published != 81 {
		t.Errorf("www keeps %v", left)
	}
	refused := p.clashes(now)
	for _, name := range []string{"kept", "allocated", "foreign"} {
		if len(p.services[name].takes) > 0 || refused[object{"service", name}] == nil {
			t.Errorf("%s takes %v, and the refusals are %v", name, p.services[name].takes, refused)
		}
	}
	if refused[object{"service", "proxy"}] != nil {
		t.Errorf("refusals: %v", refused)
	}
}

// TestExclusive: only data makes a pruned service go before its successor. A renamed proxy shares Docker's socket.
func TestExclusive(t *testing.T) {
	for source, want := range map[string]bool{
		"/srv/db": true, "/var/lib/postgresql/": true, "/device/data": true, "/dev/shm/db": true,
		"/var/run/docker.sock": false, "/run/shoal/docker.sock": false, "/run/dbus/system_bus_socket": false,
		"/etc/localtime": false, "/etc/timezone": false, "/proc": false, "/sys/fs/cgroup": false, "/dev/null": false,
	} {
		var s spec.ServiceSpec
		s.Task.Image, s.Task.Mounts = "app", []spec.Mount{{Type: spec.MountBind, Source: source, Target: "/x"}}
		if got := exclusive(api.ServiceSpec(s)); len(got) > 0 != want {
			t.Errorf("a bind mount of %s: exclusive is %q, want any: %v", source, got, want)
		}
	}
}
