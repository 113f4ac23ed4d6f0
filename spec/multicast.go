package spec

import (
	"fmt"
	"strconv"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Keys of Network.Options.
const (
	OptMulticast     = "multicast"      // empty or true: the network carries multicast and broadcast
	OptMulticastRate = "multicast-rate" // such packets that each task may send in a second
)

// MaxGroups is the number of multicast groups that count of one endpoint.
const MaxGroups = 128

const (
	defaultMulticastRate = 10_000
	maxMulticastRate     = 10_000_000
)

// MulticastRate returns how many multicast and broadcast packets each task may send in a second. It returns 0 for a
// network that carries none.
func (n Network) MulticastRate() int {
	rate, _ := parseMulticast(n.Options)
	return rate
}

// parseMulticast returns the rate that a network's options ask for, or 0.
func parseMulticast(opts map[string]string) (int, error) {
	value, on := opts[OptMulticast]
	if on && value != "" {
		var err error
		if on, err = strconv.ParseBool(value); err != nil {
			return 0, fmt.Errorf("option %s=%s: want true or false", OptMulticast, value)
		}
	}
	value, limited := opts[OptMulticastRate]
	switch rate, err := strconv.Atoi(value); {
	case !on && limited:
		return 0, fmt.Errorf("option %s has no effect alone: add the option %s", OptMulticastRate, OptMulticast)
	case !on:
		return 0, nil
	case !(Network{Options: opts}).ICC():
		return 0, fmt.Errorf("option %s carries packets between tasks, which %s=false forbids: remove one of them",
			OptMulticast, OptICC)
	case !limited:
		return defaultMulticastRate, nil
	case err != nil || rate < 1 || rate > maxMulticastRate:
		return 0, fmt.Errorf("option %s=%s: want 1 to %d packets a second", OptMulticastRate, value, maxMulticastRate)
	default:
		return rate, nil
	}
}

// NeedsLevel returns the feature level that the network's driver and options need, because older managers refuse them.
func (n Network) NeedsLevel() (level int, what string) {
	if n.OnLAN() {
		return levels.V0_4, "driver " + n.Driver
	}
	if _, ok := n.Options[OptMulticast]; ok {
		return levels.V0_4, "options." + OptMulticast
	}
	return 0, ""
}
