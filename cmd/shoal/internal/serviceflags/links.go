package serviceflags

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// linkSettings are about Docker's links between tasks.
var linkSettings = []setting{
	list{
		name: "expose", on: tasks, commas: true,
		help:  "expose a port to tasks that link to this one, PORT[/PROTOCOL] (repeatable)",
		add:   variant{help: "expose an additional port to linked tasks, PORT[/PROTOCOL]"},
		rm:    variant{help: "stop exposing a port to linked tasks"},
		field: func(d *draft) *[]string { return &d.Spec.Task.Expose },
	},
	list{
		name: "link", on: tasks,
		help: "add a link to a task or service, NAME:ALIAS, with Docker's environment variables " +
			"(deprecated in Docker; repeatable)",
		add:    variant{help: "add a link to a task or service, NAME:ALIAS"},
		rm:     variant{help: "remove a link by its alias"},
		put:    addLinks,
		remove: func(d *draft, links []string) error { d.RemoveLinks(links); return nil },
	},
}

// addLinks adds links. An update looks them up at once, because only the new links bring variables. The other
// commands look up all links when the spec is complete.
func addLinks(d *draft, links []string) error {
	added := &shoalv1.TaskSpec{Links: links}
	if d.updating() {
		if err := d.flags.agent().Link(d.ctx, added, d.Spec.Name, d.Spec.Networks); err != nil {
			return err
		}
		d.SetEnv(added.Env)
	}
	d.Spec.Task.Links = client.With(d.Spec.Task.Links, added.Links)
	return nil
}
