package deptest

import (
	"fmt"
	"slices"
)

// Floors lists the product's folders from the bottom to the top, as docs/ARCHITECTURE.md draws them. A package may
// import from its own folder and from lower floors. The folders of one floor don't import each other.
var Floors = [][]string{
	{"internal/base"},
	{"internal/model", "internal/kernel", "ipam"},
	{"internal/peer", "internal/diagnosis", "gossip"},
	{"internal/api", "internal/state", "internal/runtime", "internal/plane"},
	{"internal/leader", "internal/node", "internal/lab"},
	{"internal/feature"},
	{"internal/control"},
	{"agent"},
	{"cmd"},
}

// planes are the planes with a top-level folder. They count as a part of internal/plane.
var planes = []string{"./overlay/...", "./vip/..."}

// patterns returns the patterns for the packages of a folder in Floors.
func patterns(folder string) []string {
	own := []string{"./" + folder + "/..."}
	if folder == "internal/plane" {
		return append(own, planes...)
	}
	return own
}

// byFloor returns the rules that keep the floors.
func byFloor() (rules []Rule) {
	for i, floor := range Floors {
		notBelow := slices.Concat(Floors[i:]...)
		for _, folder := range floor {
			for _, other := range notBelow {
				if other != folder {
					rules = append(rules, apart(folder, other)...)
				}
			}
		}
	}
	return rules
}

// apart returns the rules that keep one folder from importing another.
func apart(folder, other string) (rules []Rule) {
	why := fmt.Sprintf("%s is not on a floor below %s: move what both need down, or pass it in", other, folder)
	for _, from := range patterns(folder) {
		for _, to := range patterns(other) {
			rules = append(rules, Rule{From: from, To: to, Why: why})
		}
	}
	return rules
}
