package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file decides which standbys there are. A complete copy goes only after another one is complete, and never while
// it may be the last one.

// Setting is a volume with its settings, and the node whose copy a replica writes to.
type Setting struct {
	spec.VolumeSettings        // with the volume's own name
	Service             string // name
	Node                string // ID; empty: no replica has run yet
}

// VolumeSettings returns the volumes that have a standby or backups, by name. It has a volume once for each service and
// copy.
func (s *State) VolumeSettings() (out []Setting) {
	for _, v := range s.services {
		if len(v.Spec.Volumes) > 0 && !v.removed {
			out = append(out, s.volumes.settingsOf(v)...)
		}
	}
	slices.SortFunc(out, func(a, b Setting) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node))
	})
	return slices.Compact(out)
}

func (vs *volumes) settingsOf(v *service) (out []Setting) {
	for _, settings := range v.Spec.Volumes {
		// A scale keeps the volumes of the highest slots.
		for slot, last := 1, ""; ; slot++ {
			one := Setting{VolumeSettings: settings, Service: v.Spec.Name}
			one.Name = v.VolumeIn(slot, settings.Name)
			var homes map[int]string
			if vol := vs.byName[one.Name]; vol != nil {
				homes = vol.homes[v.Spec.Name]
			}
			unused := slot > max(v.Spec.Replicas, 1) && len(homes) == 0
			if one.Name == last || unused {
				break
			}
			if last = one.Name; len(homes) == 0 {
				out = append(out, one)
			}
			for _, one.Node = range homes {
				out = append(out, one)
			}
		}
	}
	return out
}

// Guarded is a group of volumes on one node that are to have a standby.
type Guarded struct {
	Volumes []string
	Named   string // one of them that has the setting
	Service string // name of one that has it
	From    string // node ID
	Every   time.Duration
	Auto    bool
	// Standbys are those that it has, oldest first.
	Standbys []spec.Standby

	writers     []replica
	directories []string // in which its replicas have further data
}

// StandbyPlan has what the settings ask for, and what there is. It is valid while the state doesn't change.
type StandbyPlan struct {
	Groups []*Guarded
	// Others are the standbys that aren't kept up.
	Others []spec.Standby

	p     *planner
	asked map[string]string // the services that ask for a standby, by the name of their volume
}

// StandbyPlan returns the state's plan.
func (s *State) StandbyPlan() StandbyPlan {
	plan, vs := StandbyPlan{asked: map[string]string{}}, &s.volumes
	groups := map[[2]string]*Guarded{} // by volume and node
	for _, one := range s.VolumeSettings() {
		if one.Standby == 0 {
			continue
		}
		plan.asked[one.Name] = one.Service
		if c := vs.copyOn(one.Name, one.Node); c == nil || c.Mounted {
			continue
		}
		g := groups[[2]string{one.Name, one.Node}]
		if g == nil {
			g = vs.guardedGroup(one)
			plan.Groups = append(plan.Groups, g)
			for _, name := range g.Volumes {
				groups[[2]string{name, g.From}] = g
			}
		}
		g.Every, g.Auto = min(g.Every, one.Standby), g.Auto || one.AutoFailover
	}
	for _, sb := range vs.standbys {
		if i := slices.IndexFunc(sb.Volumes, func(name string) bool { return groups[[2]string{name, sb.From}] != nil }); i >= 0 {
			g := groups[[2]string{sb.Volumes[i], sb.From}]
			g.Standbys = append(g.Standbys, *sb)
		} else {
			plan.Others = append(plan.Others, *sb)
		}
	}
	if len(plan.Groups)+len(plan.Others) > 0 {
		plan.p = newPlanner(s, 0)
	}
	return plan
}

func (vs *volumes) guardedGroup(one Setting) *Guarded {
	g := &Guarded{Named: one.Name, Service: one.Service, From: one.Node, Every: one.Standby}
	var all []string
	all, g.writers = vs.moveGroup(one.Node, one.Name)
	for _, name := range all {
		c := vs.copyOn(name, one.Node)
		// A drain also takes along what the replicas only read.
		written := name == one.Name || c != nil && vs.byName[name].isHome(one.Node)
		switch {
		case spec.IsDirectory(name):
			g.directories = append(g.directories, name)
		case written && !c.Mounted:
			g.Volumes = append(g.Volumes, name)
		}
	}
	return g
}

// Images returns the containers of the replicas that would start on a standby.
func (g *Guarded) Images() (out []spec.Container) {
	for _, r := range g.writers {
		out = append(out, r.v.Spec.Task.Container)
	}
	return out
}

// available reports whether a group's source can be copied.
func (plan StandbyPlan) available(volumes []string, node string) bool {
	return isReady(plan.p.s.nodes[node]) && !slices.ContainsFunc(volumes, func(name string) bool {
		c := plan.p.s.volumes.copyOn(name, node)
		return c != nil && c.Lost
	})
}

// left returns the complete standby whose data a group's replicas have gone on without, or nil.
func (plan StandbyPlan) left(g *Guarded) *spec.Standby {
	for _, sb := range plan.Others {
		if sb.Ready && slices.Contains(sb.Volumes, g.Named) && plan.p.s.volumes.usedAt(&sb) != sb.From {
			return &sb
		}
	}
	return nil
}

// NodeTrouble reports whether the leader has given up on a node for the standbys of a volume: it has been down for a
// while, or it can't store them.
type NodeTrouble func(node, volume string) bool

// Changes returns the next change of each standby that needs one. New ones lack their IDs.
func (plan StandbyPlan) Changes(trouble NodeTrouble) (out []ChangeStandby) {
	for _, sb := range plan.Others {
		if plan.unwanted(&sb) {
			out = append(out, ChangeStandby{Standby: sb, Remove: true})
		}
	}
	load := map[string]int{}
	for _, g := range plan.Groups {
		for _, sb := range g.Standbys {
			load[sb.To]++
		}
	}
	for _, g := range plan.Groups {
		if c, ok := plan.change(g, load, trouble); ok {
			out = append(out, c)
			load[c.Standby.To]++
		}
	}
	return out
}

// unwanted reports whether a standby that isn't kept up can go.
func (plan StandbyPlan) unwanted(sb *spec.Standby) bool {
	vs := &plan.p.s.volumes
	if vs.movesTo(sb) {
		return false
	}
	if !sb.Ready || plan.p.s.nodes[sb.To] == nil {
		return true
	}
	for _, name := range sb.Volumes {
		vol := vs.byName[name]
		isHome := vol != nil && vol.isHome(sb.From)
		// A service that was removed may be created again.
		lastWord := isHome && (len(vs.writers(vol, sb.From)) == 0 || !plan.available(sb.Volumes, sb.From))
		if lastWord || plan.asked[name] != "" {
			return false
		}
	}
	return true
}

func (plan StandbyPlan) change(g *Guarded, load map[string]int, trouble NodeTrouble) (_ ChangeStandby, ok bool) {
	s := plan.p.s
	for _, sb := range g.Standbys {
		if s.nodes[sb.To] == nil {
			return ChangeStandby{Standby: sb, Remove: true}, true
		}
	}
	refused := slices.ContainsFunc(g.Standbys, func(sb spec.Standby) bool { return sb.Refused != "" })
	moving := slices.ContainsFunc(g.Volumes, func(name string) bool { return s.volumes.activeMove(name) != nil })
	unusable := refused || !plan.available(g.Volumes, g.From) || plan.left(g) != nil
	if unusable || moving || s.nodes[g.From].Level < levels.V1_2 {
		return ChangeStandby{}, false
	}
	// Of equally good ones, a complete one is the best, and then the oldest.
	var best *spec.Standby
	bestRank := 0
	for i, sb := range g.Standbys {
		rank := 2 * plan.rank(g, s.nodes[sb.To], trouble)
		if !slices.Equal(sb.Volumes, g.Volumes) {
			rank = 0
		}
		if sb.Ready {
			rank++
		}
		if best == nil || rank > bestRank {
			best, bestRank = &g.Standbys[i], rank
		}
	}
	for _, sb := range g.Standbys {
		replaced := best.Ready && isReady(s.nodes[best.To])
		if sb.ID != best.ID && (replaced || !sb.Ready) {
			return ChangeStandby{Standby: sb, Remove: true}, true
		}
	}
	to := plan.bestNode(g, load, trouble)
	if to == nil || best != nil && plan.rank(g, to, trouble) <= bestRank/2 {
		return ChangeStandby{}, false
	}
	return ChangeStandby{Standby: spec.Standby{Volumes: g.Volumes, From: g.From, To: to.ID}}, true
}

// rank says how good a node is for a group's standby; 0: no good.
func (plan StandbyPlan) rank(g *Guarded, n *node, trouble NodeTrouble) (rank int) {
	vs := &plan.p.s.volumes
	used := slices.ContainsFunc(g.Volumes, func(name string) bool { return vs.inUseOn(name, n.ID) })
	unfit := n.Level < levels.V1_2 || n.DiskFault != "" || used
	unfit = unfit || vs.lacksDisk(n) != ""
	if unfit || !keeps(n) || trouble(n.ID, g.Named) {
		return 0
	}
	const zone = "zone"
	if rank = 1; n.Labels[zone] != plan.p.s.nodes[g.From].Labels[zone] {
		rank++
	}
	if plan.misfit(g, n) == "" {
		rank += 2
	}
	return rank
}

// misfit says which rule keeps a group's replicas from a node, or returns "".
func (plan StandbyPlan) misfit(g *Guarded, n *node) string {
	for _, r := range g.writers {
		for _, rule := range plan.p.s.rulesOf(r.v) {
			if !rule.lapses && !rule.fits(n.Node) {
				return fmt.Sprintf("service %s needs %s", r.v.Spec.Name, rule.name)
			}
		}
	}
	return ""
}

// bestNode returns the node for a group's next standby, or nil.
func (plan StandbyPlan) bestNode(g *Guarded, load map[string]int, trouble NodeTrouble) (best *node) {
	var bestKey []int
	for _, n := range plan.p.nodes {
		rank := 0
		if n.ID != g.From && assignable(n) {
			rank = plan.rank(g, n, trouble)
		}
		// An old copy is in the way of a drain, and a failover should leave the members of a service apart.
		key := []int{rank, 0, -load[n.ID], -len(n.tasks)}
		if plan.p.s.volumes.copyOn(g.Named, n.ID) != nil || plan.p.s.volumes.memberObstacle(plan.p.s.serviceNamed(g.Service), n) != "" {
			key[1] = -1
		}
		if rank > 0 && slices.Compare(key, bestKey) > 0 {
			best, bestKey = n, key
		}
	}
	return best
}

// NeedsFailover reports whether a group's replicas are to start on a standby by themselves. They have certainly
// stopped then, and their data is out of reach.
func (plan StandbyPlan) NeedsFailover(g *Guarded) bool {
	s := plan.p.s
	if !g.Auto || plan.available(g.Volumes, g.From) || !slices.ContainsFunc(g.writers, replica.active) {
		return false
	}
	leased := slices.ContainsFunc(s.writers.leases, func(l WriterLease) bool {
		own := slices.ContainsFunc(g.writers, func(r replica) bool { return r.v.Spec.Name == l.Service })
		return own && (l.Node == "" || l.Node == g.From)
	})
	mayRun := slices.ContainsFunc(s.volumes.holders(g.From, g.Volumes...), func(t *task) bool {
		return s.mayRun(t) || !t.Spec.SingleWriter && s.volumes.writes(t, g.Named)
	})
	return !leased && !mayRun && s.volumes.activeMove(g.Named) == nil
}

// Lease returns the longest lease of a group's writers.
func (g *Guarded) Lease() (longest spec.Lease) {
	for _, r := range g.writers {
		longest = max(longest, r.v.Spec.Task.Lease())
	}
	return longest
}

// Warnings returns what the state knows against the standbys. late says why a group's standbys are too old, if they are.
func (plan StandbyPlan) Warnings(late func(*Guarded) (why, hint string)) (out []VolumeWarning) {
	told := map[string]bool{}
	for _, g := range plan.Groups {
		w := VolumeWarning{Kind: spec.VolumeStandby, Volume: g.Named, Service: g.Service, Node: g.From}
		w.Message, w.Hint = plan.warning(g, late)
		if w.Message != "" {
			out = append(out, w)
		}
		told[g.Named] = true
	}
	for _, name := range slices.Sorted(maps.Keys(plan.asked)) {
		i := slices.IndexFunc(plan.Others, func(sb spec.Standby) bool { return sb.Ready && slices.Contains(sb.Volumes, name) })
		if i >= 0 && !told[name] && plan.p.s.volumes.copyOn(name, plan.Others[i].From) == nil {
			w := VolumeWarning{Kind: spec.VolumeStandby, Volume: name, Service: plan.asked[name], Node: plan.Others[i].To}
			w.Message, w.Hint = plan.apart(&plan.Others[i], name, "the volume was removed or given up")
			out = append(out, w)
		}
	}
	return out
}

func (plan StandbyPlan) apart(sb *spec.Standby, volume, why string) (message, hint string) {
	return fmt.Sprintf("the standby of volume %s on %s keeps its earlier data, because %s", volume, plan.p.s.nodeName(sb.To), why),
		fmt.Sprintf("return to that data with %s, or give it up with %s and set the standby again",
			advice.Failover.For(volume), advice.EndStandby.For(volume))
}

func (plan StandbyPlan) warning(g *Guarded, late func(*Guarded) (why, hint string)) (message, hint string) {
	s := plan.p.s
	if sb := plan.left(g); sb != nil {
		return plan.apart(sb, g.Named, "its replica has started without it")
	}
	if i := slices.IndexFunc(g.Standbys, func(sb spec.Standby) bool { return sb.Refused != "" }); i >= 0 {
		return plan.apart(&g.Standbys[i], g.Named, g.Standbys[i].Refused)
	}
	if !plan.available(g.Volumes, g.From) || s.volumes.activeMove(g.Named) != nil {
		return "", "" // the replica says what it waits for
	}
	if from := s.nodes[g.From]; from.Level < levels.V1_2 {
		return fmt.Sprintf("volume %s has no standby, because %s runs an older version", g.Named, from.Name), "upgrade Shoal there"
	}
	if len(g.Standbys) == 0 && plan.bestNode(g, nil, func(string, string) bool { return false }) == nil {
		return fmt.Sprintf("volume %s has no standby, because no other node can keep one", g.Named),
			"add a node, or make one active that doesn't use a volume of that name"
	}
	if message, hint = late(g); message != "" {
		return message, hint
	}
	if len(g.directories) > 0 {
		return fmt.Sprintf("the standby of volume %s lacks directory %s, which its replica needs", g.Named, g.directories[0]),
			"mount that read-only, or use a volume in its place"
	}
	if len(g.Standbys) != 1 || s.nodes[g.Standbys[0].To] == nil {
		return "", ""
	}
	to := s.nodes[g.Standbys[0].To]
	if why := plan.misfit(g, to); why != "" {
		return fmt.Sprintf("the standby of volume %s on %s can't take over, because %s", g.Named, to.Name, why),
			"let the service run on another node, too: it stays with its data without a constraint"
	}
	return "", ""
}

// Away says why a node can't be reached, like "is down", or returns "".
func (s *State) Away(node string) string {
	if n := s.nodes[node]; !isReady(n) {
		return unavailable(n)
	}
	return ""
}

// SourceName returns the name of a standby's source, also if that was removed.
func (s *State) SourceName(sb spec.Standby) string {
	if c := s.volumes.copyOn(sb.Volumes[0], sb.From); c != nil {
		return s.volumes.copyNode(c)
	}
	return s.nodeName(sb.From)
}
