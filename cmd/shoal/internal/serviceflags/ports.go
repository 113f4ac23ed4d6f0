package serviceflags

import (
	"fmt"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// portSettings are about published ports and floating addresses.
var portSettings = []setting{
	list{
		name: "publish", short: "p", on: tasks, attached: true,
		help: "publish a port or a range: TARGET, PUBLISHED:TARGET or ADDRESS:PUBLISHED:TARGET, with an optional " +
			"/PROTOCOL; or published=PORT,target=PORT with protocol=tcp|udp|sctp, mode=ingress|host|local " +
			"or nat=true, separated by commas; ADDRESS may be the name of a floating address (repeatable)",
		run: variant{help: "publish a port of the task on its node: TARGET, PUBLISHED:TARGET or " +
			"ADDRESS:PUBLISHED:TARGET, with an optional /PROTOCOL (repeatable)"},
		add: variant{help: "add or update a published port, as in 'svc create --publish'"},
		rm: variant{
			help: "remove a published port: TARGET, PUBLISHED:TARGET or PUBLISHED", offer: ofService(targetPorts),
		},
		put:    addPorts,
		remove: func(d *draft, ports []string) error { return d.RemovePorts(ports) },
	},
	value[string]{
		name: "egress", help: "floating address that the service's connections to the outside come from, like public",
		update: variant{help: "floating address that the service's connections to the outside come from; '' for none"},
		set: func(d *draft, name string) error {
			d.Spec.Egress = name
			return nil
		},
	},
}

func addPorts(d *draft, texts []string) error {
	mode := spec.PortIngress
	if d.flags.command == Run {
		mode = spec.PortHost
	}
	ports, err := client.ParsePublishes(texts, mode)
	d.Spec.Ports = client.WithPorts(d.Spec.Ports, api.Ports(ports))
	return err
}

// targetPorts returns a service's ports as --publish-rm takes them.
func targetPorts(s *shoalv1.Service) []string {
	var out []string
	for _, p := range s.Ports {
		if p.Protocol == spec.TCP {
			out = append(out, fmt.Sprint(p.Target))
		} else {
			out = append(out, fmt.Sprintf("%d/%s", p.Target, p.Protocol))
		}
	}
	return out
}
