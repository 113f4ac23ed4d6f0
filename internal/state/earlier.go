package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/model/earlier"
	"github.com/shoalnet/shoal/spec"
)

// The log of an older cluster has services that keep the rules of their versions. migrateVolumes ends that.

// upgrade is the rise of a cluster's level to spec.LevelRules or above.
type upgrade struct {
	s    *State
	from int
}

func (u upgrade) apply() {
	if u.from < LevelData {
		for _, id := range slices.Sorted(maps.Keys(u.s.services)) {
			if v := u.s.services[id]; !v.removed {
				v.Rules = spec.RulesEarlier
				u.s.renew(v)
			}
		}
	}
	if u.from < spec.LevelTeams {
		for _, user := range u.s.Users() {
			if more := u.s.Data().EarlierGrants(user); len(more) > 0 {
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

// EarlierGrants returns the grants that a user needs to go on with what versions before spec.LevelTeams allowed.
func (q Data) EarlierGrants(u spec.User) []string {
	s := q.p.s
	if s.cluster == nil {
		return nil
	}
	return earlier.Grants(u, s.cluster.Pools, s.Networks(), s.Services())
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
