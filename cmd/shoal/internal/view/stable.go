package view

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

type slotAddrsJSON struct {
	spec.SlotAddrs
	NetworkName string `json:"network_name"`
}

// prettyStable writes the addresses that a service's slots keep.
func prettyStable(p pretty, v spec.Service, nets client.Names) {
	switch {
	case !v.Stable:
		p.line(0, "Stable Addresses", v.Spec.StableAddresses)
	case v.Spec.AsksStableAddresses():
		p.line(0, "Stable Addresses", spec.StableOn)
	case slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool { return strings.Contains(m.Source, ".Task.Slot") }):
		p.line(0, "Stable Addresses", spec.StableOn+", because each slot has a volume")
	default:
		p.line(0, "Stable Addresses", spec.StableOn+", by default")
	}
	for _, k := range v.SlotAddrs {
		key := "Chosen"
		if k.Slot != 0 {
			key = fmt.Sprint("Slot ", k.Slot)
		}
		p.line(1, key, fmt.Sprintf("%s on %s", strings.Trim(fmt.Sprint(k.Addrs), "[]"), nets.Of(k.Network)))
	}
}
