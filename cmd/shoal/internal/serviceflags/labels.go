package serviceflags

import (
	"maps"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/keyvalue"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/spec"
)

// labelSettings are about the labels of a service and of its tasks.
var labelSettings = []setting{
	value[[]string]{
		name: "label-file", on: tasks, attached: true, help: "read in a file of labels, one KEY=VALUE per line",
		update: variant{help: "add or update labels, read from a file", order: late},
		set: func(d *draft, files []string) error {
			lines, err := keyvalue.FileLines("--label-file", files)
			if err != nil {
				return err
			}
			return d.addOwnLabels(lines)
		},
	},
	list{
		name: "label", short: "l", on: tasks, attached: true, help: "set a label, KEY=VALUE (repeatable)",
		add: variant{help: "add or update a label, KEY=VALUE (repeatable)"},
		rm: variant{
			help: "remove a label by its key (repeatable)",
			offer: ofService(func(s *shoalv1.Service) []string {
				return slices.Sorted(maps.Keys(s.GetSpec().GetLabels()))
			}),
		},
		put:    func(d *draft, labels []string) error { return d.addOwnLabels(labels) },
		remove: func(d *draft, keys []string) error { removeLabels(d.Spec.Labels, keys); return nil },
	},
	list{
		name:   "container-label",
		help:   "set a label on the tasks, KEY=VALUE (repeatable); --label sets it on the service",
		add:    variant{help: "add or update a label of the tasks, KEY=VALUE"},
		rm:     variant{help: "remove a label of the tasks by its key"},
		put:    func(d *draft, labels []string) error { return d.addLabels(&d.Spec.Task.Labels, ownnames.Task, labels) },
		remove: func(d *draft, keys []string) error { removeLabels(d.Spec.Task.Labels, keys); return nil },
	},
}

// addOwnLabels labels what the command makes: a task for 'run', else a service.
func (d *draft) addOwnLabels(labels []string) error {
	if d.flags.command == Run {
		return d.addLabels(&d.Spec.Task.Labels, ownnames.Task, labels)
	}
	return d.addLabels(&d.Spec.Labels, ownnames.Service, labels)
}

func (d *draft) addLabels(to *map[string]string, on ownnames.Holder, labels []string) error {
	added, err := keyvalue.Labels(labels)
	if err != nil {
		return err
	}
	warnings, err := ownnames.Labels(added, *to, on)
	for _, w := range warnings {
		d.flags.cmd.PrintErrln("warning:", w)
	}
	*to = client.Merged(*to, added)
	return err
}

func removeLabels(from map[string]string, keys []string) {
	for _, k := range keys {
		delete(from, spec.Text(k))
	}
}
