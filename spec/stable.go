package spec

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
)

// Values of [ServiceSpec.StableAddresses].
const (
	StableOn  = "on"
	StableOff = "off"
)

// SlotAddrs are the addresses that a slot keeps on one network.
type SlotAddrs struct {
	// Slot is 0 for the addresses that the spec chooses. The only replica gets them, whichever slot it has.
	Slot    int          `json:"slot,omitempty" level:"18"`
	Network string       `json:"network,omitempty" level:"18"` // ID
	Addrs   []netip.Addr `json:"addrs,omitempty" level:"18"`
	// Used is set on a LAN once a task has had them. Until then the slot gets others if a machine there has one.
	Used bool `json:"used,omitempty" level:"19"`
}

// AsksStableAddresses reports whether the spec turns stable addresses on, or chooses an address. A service can also have
// them by default: see [Service.Stable].
func (s ServiceSpec) AsksStableAddresses() bool {
	return s.StableAddresses == StableOn || s.choosesAddress()
}

// MayBeStable reports whether the spec leaves room for stable addresses by default: it doesn't ask to start first.
func (s ServiceSpec) MayBeStable() bool {
	first := func(asked *UpdateConfig, is UpdateConfig) bool {
		return asked != nil && asked.Order == StartFirst && is.Order == StartFirst
	}
	return !s.Job() && !first(s.Update, s.UpdatePolicy()) && !first(s.Rollback, s.RollbackPolicy())
}

// InForce returns a policy of the service's spec as it applies: with stable addresses or inherited volumes, old tasks stop
// first.
func (s *Service) InForce(p UpdateConfig) UpdateConfig {
	if s.Stable || s.KeepsVolumes && !p.Overlap {
		p.Order = StopFirst
	}
	return p
}

func (s ServiceSpec) choosesAddress() bool {
	return slices.ContainsFunc(s.Networks, func(a NetworkAttachment) bool { return len(a.ReplicaAddrs) > 0 || a.MAC != "" })
}

func (s ServiceSpec) validateStableAddresses() error {
	const turnOff = ", or do without stable addresses"
	switch chosen := s.choosesAddress(); {
	case s.StableAddresses != "" && s.StableAddresses != StableOn && s.StableAddresses != StableOff:
		return fmt.Errorf("stable addresses %q: use %s or %s", s.StableAddresses, StableOn, StableOff)
	case !s.AsksStableAddresses():
		return nil
	case s.Attaches():
		return errors.New("a service with --attach has no slots to keep addresses for: give its containers their addresses")
	case s.Job():
		return errors.New("a job's slots end with their tasks, so they keep no addresses: use another mode" + turnOff)
	case chosen && s.StableAddresses == StableOff:
		return errors.New("a chosen address is a stable address: remove it with --ip '' or --mac-address '', or leave stable addresses on")
	case chosen && s.Global():
		return errors.New("a chosen address is for a single replica, and mode global has one on each node: " +
			"use stable addresses without choosing one")
	case chosen && s.Replicas > 1:
		return fmt.Errorf("a chosen address is for a single replica, and the service would have %d: "+
			"use stable addresses without choosing one", s.Replicas)
	case s.Update != nil && s.Update.Order == StartFirst:
		return errors.New("a replica and its replacement can't have one address at once: " +
			"use the update order stop-first" + turnOff)
	case s.Rollback != nil && s.Rollback.Order == StartFirst:
		return errors.New("a replica and its replacement can't have one address at once: " +
			"use the rollback order stop-first" + turnOff)
	}
	return nil
}
