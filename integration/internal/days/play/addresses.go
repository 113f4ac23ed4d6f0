package play

import (
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// checkAddresses checks that slots keep their stable addresses, and that no two tasks have one address (promise 8).
func (t *turn) checkAddresses() {
	owners := map[string]string{}
	for name, v := range t.now.services {
		was := t.before.services[name]
		for _, task := range v.tasks {
			for _, a := range task.Attachments {
				for _, addr := range a.Addrs {
					if other := owners[addr]; other != "" {
						t.report("8/address-shared", name, nil, "%s and %s have %s", other, task.Name, addr)
					}
					owners[addr] = task.Name
				}
			}
			if !v.Stable || !was.GetStable() || was.Id != v.Id || task.Node == "" {
				continue
			}
			had := func(k *shoalv1.SlotAddrs) bool { return k.Slot == task.Slot }
			if i := slices.IndexFunc(was.SlotAddrs, had); i >= 0 {
				if got, want := task.Attachments[0].Addrs, was.SlotAddrs[i].Addrs; !slices.Equal(got, want) {
					t.report("8/address-changed", name, nil, "%s has %s, and its slot had %s", task.Name, got, want)
				}
			}
		}
		asked := v.Spec.StableAddresses
		if perSlot := v.volume(1) != v.volume(2); v.Stable != (asked == spec.StableOn || asked == "" && perSlot) {
			t.report("8/not-stable", name, nil, "stable is %t with the setting %q", v.Stable, asked)
		}
	}
}
