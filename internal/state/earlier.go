package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// The logs of 1.0.0 and 1.1.0 have services that keep the rules of the release that created them. migrateVolumes ends that.

// upgrade is the rise of a cluster's level to levels.V1_0 or above.
type upgrade struct {
	s    *State
	from int
}

func (u upgrade) apply() {
	if u.from < levels.V0_4 {
		for _, id := range slices.Sorted(maps.Keys(u.s.services)) {
			if v := u.s.services[id]; !v.removed {
				v.Rules = spec.RulesEarlier
				u.s.renew(v)
			}
		}
	}
	if u.from < levels.V0_4 {
		for _, user := range u.s.Users() {
			if more := earlierGrants(user, u.s.cluster.Pools, u.s.Networks(), u.s.Services()); len(more) > 0 {
				user.Grants, user.Version = slices.Concat(user.Grants, more), u.s.index
				u.s.users.put(&user)
				u.s.event("user", "update", user.ID, user.Name)
			}
		}
	}
	u.s.volumes.demoteJobCopies()
	for _, t := range u.s.tasks {
		if v := u.s.services[t.Service]; v != nil && t.Live() && t.Node != "" {
			t.volumes.Stays = u.s.volumes.returns(v, t)
		}
	}
}

// chooseRules carries out UpdateService.Rules.
func (v *service) chooseRules(choice string) error {
	switch {
	case choice == ChooseCurrent:
		v.Rules = spec.RulesCurrent
	case choice != spec.RulesKept:
		return failf(ErrInvalid, "service %s: the rules %.40q are unknown: use %s or %s", v.Spec.Name, choice, ChooseCurrent, spec.RulesKept)
	case !v.HasEarlierRules():
		return failf(ErrInvalid, "service %s has the current rules, and can't return to earlier ones", v.Spec.Name)
	default:
		v.Rules = spec.RulesKept
	}
	return nil
}

// ChooseCurrent is the value of UpdateService.Rules that gives a service the current rules.
const ChooseCurrent = "current"

// followReaderChoice takes a new OnMissingVolume as the choice of a service that writes to nothing. The setting had no
// effect on such a service.
func (v *service) followReaderChoice(old spec.ServiceSpec) {
	now := v.Spec.OnMissingVolume
	if v.HasEarlierRules() && now != "" && now != old.OnMissingVolume && !v.Spec.Task.WritesNode() {
		if v.Rules = spec.RulesKept; now != spec.MissingVolumeEmpty {
			v.Rules = spec.RulesCurrent
		}
	}
}
