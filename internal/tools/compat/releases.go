package main

import "embed"

// lists has the names of each release, as "compat names" prints them for its commit.
//
//go:embed released/*.txt
var lists embed.FS

// release is a commit that users have written programs for.
type release struct {
	commit string
	// exceptions are the beginnings of the messages of changes that can't be undone. CHANGELOG.md lists them.
	exceptions []string
}

var releases = []release{
	{"2d19d6a", []string{
		"control/state.Level: value changed from 24 to ",
	}},
	{"098e1f9", []string{
		"control/state.Level: value changed from 20 to ",
	}},
	{"8d87fee", []string{
		"control/state.Level: value changed from 12 to ",
	}},
	{"8c66c49", []string{
		"control/state.Level: value changed from 7 to ",
	}},
	// 8c66c49 has these changes, too, and no declaration suits the programs of both commits.
	{"de22702", []string{
		"control/state.Level: value changed from 4 to ",
		"ingress/ingresstest.World.Hold: changed from func(uint16, string) func() to func(netip.Addr, uint16, string)",
		`overlay.PathOwner: value changed from "probes of the data path" to "VXLAN probes failed"`,
		"overlay.State.Owners: changed from map[string]string to map[string]reconcile/objects.Owner",
		"overlay.State.PortOwners: changed from map[string]string to map[string]reconcile/objects.Owner",
		"runtime/volume.Store: old is comparable, new is not",
	}},
}

// check compares the release's names with the list now.
func (r release) check(now string) error {
	old, err := lists.ReadFile("released/" + r.commit + ".txt")
	if err != nil {
		return err
	}
	return compare(string(old), now, r.exceptions)
}
