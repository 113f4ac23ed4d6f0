package serviceflags

import (
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// dnsSettings are about the names that a task has and resolves.
var dnsSettings = []setting{
	value[string]{
		name: "hostname", on: tasks, help: "host name of the task (default: its name)",
		update: variant{help: "host name of the tasks"}, run: variant{short: "h"},
		set: func(d *draft, name string) error { d.Spec.Task.Hostname = name; return nil },
	},
	list{
		name: "dns", on: tasks, commas: true, help: "set a custom DNS server (default: the node's; repeatable)",
		add:   variant{help: "add or update a custom DNS server", noCommas: true},
		rm:    variant{help: "remove a custom DNS server", noCommas: true},
		field: func(d *draft) *[]string { return &d.Spec.Task.Dns },
	},
	list{
		name: "dns-search", on: tasks, commas: true,
		help:  "set a custom DNS search domain, or . for none (default: the node's; repeatable)",
		add:   variant{help: "add or update a DNS search domain"},
		rm:    variant{help: "remove a DNS search domain"},
		field: func(d *draft) *[]string { return &d.Spec.Task.DnsSearch },
	},
	list{
		name: "dns-option", on: tasks, commas: true, help: "set a DNS option of resolv.conf, like ndots:2 (repeatable)",
		add:   variant{help: "add or update a DNS option"},
		rm:    variant{help: "remove a DNS option"},
		field: func(d *draft) *[]string { return &d.Spec.Task.DnsOptions },
	},
	list{
		name: "add-host", on: tasks,
		help: "add a host-to-IP mapping to /etc/hosts, NAME:ADDRESS; host-gateway stands for the node's address " +
			"(repeatable)",
		add: variant{name: "host-add", help: "add a custom host-to-IP mapping, NAME:ADDRESS"},
		rm: variant{
			name: "host-rm", help: "remove a custom host-to-IP mapping: NAME:ADDRESS, or NAME for all of its addresses",
		},
		put: addHosts,
		remove: func(d *draft, hosts []string) error {
			d.Spec.Task.ExtraHosts = client.WithoutHosts(d.Spec.Task.ExtraHosts, spec.SplitExtraHosts(hosts))
			return nil
		},
	},
	value[[]string]{name: "host", on: Create, hidden: true, help: "same as --add-host", set: addHosts},
}

func addHosts(d *draft, hosts []string) error {
	d.Spec.Task.ExtraHosts = client.With(d.Spec.Task.ExtraHosts, spec.SplitExtraHosts(hosts))
	return nil
}
