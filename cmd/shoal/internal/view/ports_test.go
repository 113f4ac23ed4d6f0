package view

import (
	"strings"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

func TestPortsText(t *testing.T) {
	ports, err := client.ParsePublishes([]string{"8000-8010:80-90", "8011:90", "9000-9002:70", "53:53/udp", "127.0.0.1:9:9"}, spec.PortIngress)
	if err != nil {
		t.Fatal(err)
	}
	if got := Ports(api.Ports(ports)); got != "127.0.0.1:9->9/tcp, *:53->53/udp, *:8000-8010->80-90/tcp, *:8011->90/tcp, *:9000-9002->70/tcp" {
		t.Error(got)
	}
}

func TestWithoutPorts(t *testing.T) {
	ports, err := client.ParsePublishes([]string{"8080:80", "8081:80/udp", "9000:90"}, spec.PortIngress)
	if err != nil {
		t.Fatal(err)
	}
	svc := func(ports []spec.Port) *shoalv1.Service {
		return &shoalv1.Service{Spec: &shoalv1.ServiceSpec{Name: "web", Ports: api.Ports(ports)}, Ports: api.Ports(ports)}
	}
	const all = "*:8080->80/tcp, *:8081->80/udp, *:9000->90/tcp"
	for rm, want := range map[string]string{
		"80": "*:8081->80/udp, *:9000->90/tcp", "8080": "*:8081->80/udp, *:9000->90/tcp", "80/udp": "*:8080->80/tcp, *:9000->90/tcp",
		"9000:90": "*:8080->80/tcp, *:8081->80/udp", "x": "",
		// What is not published may be taken away, as with Docker.
		"1:90": all, "81": all, "81/udp": all,
	} {
		left, err := client.WithoutPorts(svc(ports), []string{rm})
		if (err != nil) != (want == "") || err == nil && Ports(left) != want {
			t.Errorf("without %s: %q, %v", rm, Ports(left), err)
		}
	}
	// A number that is one port's target and another's published port is the
	// target; and a dynamic port goes by the number it got.
	if ports, err = client.ParsePublishes([]string{"80:8080", "8080:90", "91"}, spec.PortIngress); err != nil {
		t.Fatal(err)
	}
	for rm, want := range map[string]string{"8080": "*:0->91/tcp, *:8080->90/tcp", "30000": "*:80->8080/tcp, *:8080->90/tcp", "30000:91": "*:80->8080/tcp, *:8080->90/tcp"} {
		w := svc(ports)
		w.Ports[2].Published = 30000
		if left, err := client.WithoutPorts(w, []string{rm}); err != nil || Ports(left) != want {
			t.Errorf("without %s: %q, %v", rm, Ports(left), err)
		}
	}
}

// TestAgain: an update that is typed again, or takes away what is not there, changes nothing,
// as with Docker.
func TestAgain(t *testing.T) {
	one, err := client.ParsePublishes([]string{"8080:80", "90", "mode=host,target=80,published=8081"}, spec.PortIngress)
	if err != nil {
		t.Fatal(err)
	}
	if got := client.WithPorts(api.Ports(one[:2]), api.Ports(one[:2])); Ports(got) != Ports(api.Ports(one[:2])) {
		t.Errorf("published again: %s", Ports(got))
	}
	if got := client.WithPorts(api.Ports(one[:2]), api.Ports(one[2:])); len(got) != 3 {
		t.Errorf("published in another mode: %s", Ports(got))
	}
	hosts := []string{"db:192.0.2.7", "db:192.0.2.8", "web=2001:db8::1"}
	for rm, want := range map[string]string{
		"db": "web=2001:db8::1", "db:192.0.2.8": "db:192.0.2.7 web=2001:db8::1", "db=192.0.2.7": "db:192.0.2.8 web=2001:db8::1",
		"web": "db:192.0.2.7 db:192.0.2.8", "web:2001:db8::1": "db:192.0.2.7 db:192.0.2.8", "db:192.0.2.9": strings.Join(hosts, " "), "cache": strings.Join(hosts, " "),
	} {
		if got := strings.Join(client.WithoutHosts(hosts, []string{rm}), " "); got != want {
			t.Errorf("hosts without %s: %s, want %s", rm, got, want)
		}
	}
}
