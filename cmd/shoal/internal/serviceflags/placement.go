package serviceflags

import (
	"fmt"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// placementSettings are about which nodes run a service's tasks.
var placementSettings = []setting{
	list{
		name: "constraint", attached: true,
		help: "placement constraint, like node.role!=manager or node.labels.disk==ssd (repeatable)",
		add:  variant{help: "add or update a placement constraint"},
		rm: variant{
			help:  "remove a placement constraint",
			offer: ofService(func(s *shoalv1.Service) []string { return s.GetSpec().GetConstraints() }),
		},
		field: func(d *draft) *[]string { return &d.Spec.Constraints },
	},
	list{
		name: "placement-pref",
		help: "placement preference, spread=node.labels.KEY: spread replicas evenly over the label's values " +
			"(repeatable; the first label takes priority)",
		rm: variant{help: "remove a placement preference, spread=node.labels.KEY"},
		put: func(d *draft, prefs []string) error {
			labels, err := spreads(prefs)
			d.Spec.Spread = client.With(d.Spec.Spread, labels)
			return err
		},
		remove: func(d *draft, prefs []string) error {
			labels, err := spreads(prefs)
			d.Spec.Spread = client.Without(d.Spec.Spread, labels)
			return err
		},
	},
	value[int32]{
		name: "replicas-max-per-node", help: "maximum number of tasks per node (0: no limit)",
		set: func(d *draft, n int32) error { d.Spec.MaxPerNode = n; return nil },
	},
	value[bool]{
		name: "auto-rebalance", help: "spread the replicas again whenever a node has returned or joined",
		set: func(d *draft, on bool) error { d.Spec.AutoRebalance = on; return nil },
	},
}

// spreads reads placement preferences, of which there is one strategy.
func spreads(prefs []string) ([]string, error) {
	var out []string
	for _, p := range prefs {
		d, ok := strings.CutPrefix(p, "spread=")
		if !ok {
			return nil, fmt.Errorf("placement preference %q: use spread=node.labels.KEY", p)
		}
		if err := spec.ValidateSpread(d); err != nil {
			return nil, err
		}
		out = append(out, d)
	}
	return out, nil
}
