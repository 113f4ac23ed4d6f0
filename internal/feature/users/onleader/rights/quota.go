package rights

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Usage is what a user's stacks have together.
type Usage struct {
	Amounts spec.Quota
	// unlimited has the replicas without a limit of CPUs or of memory, by that kind and the service's name.
	unlimited map[[2]string]int64
}

// Usage returns what the user's stacks have now.
func (s *Scope) Usage() Usage { return s.usageWith(nil, 0) }

// usageWith returns the usage if a service had other versions, or were new, and with further addresses.
func (s *Scope) usageWith(next []*spec.ServiceSpec, addresses int64) Usage {
	u := Usage{spec.Quota{spec.QuotaAddresses: addresses}, map[[2]string]int64{}}
	s.count(&u, next...)
	for v := range s.st.EachService() {
		if s.owns(v.Spec.Labels) && (len(next) == 0 || v.Spec.Name != next[0].Name) {
			s.count(&u, running(v)...)
		}
	}
	for _, n := range s.st.Networks() {
		if s.owns(n.Labels) {
			u.add(spec.QuotaAddresses, 1, sizeOf(n.Subnets))
		}
	}
	return u
}

// running returns the spec of a service, and that of its canary.
func running(v *spec.Service) []*spec.ServiceSpec {
	if v.Canary.Active() && v.Canary.Spec != nil {
		return []*spec.ServiceSpec{&v.Spec, v.Canary.Spec}
	}
	return []*spec.ServiceSpec{&v.Spec}
}

// sizeOf returns the number of IPv4 addresses in some subnets.
func sizeOf(subnets []netip.Prefix) (size int64) {
	for _, p := range subnets {
		if p.Addr().Is4() {
			size += 1 << (32 - p.Bits())
		}
	}
	return size
}

// add adds count times an amount. The sum stays at its maximum, because the numbers of requests aren't validated yet.
func (u *Usage) add(kind string, count, each int64) {
	if count <= 0 || each <= 0 {
		return
	}
	if each > (math.MaxInt64-u.Amounts[kind])/count {
		u.Amounts[kind] = math.MaxInt64
		return
	}
	u.Amounts[kind] += count * each
}

// count adds a service. Of its versions it takes the greatest amount of each kind.
func (s *Scope) count(u *Usage, versions ...*spec.ServiceSpec) {
	var replicas, cpus, memory, ports, guest int64
	for _, sp := range versions {
		r, n := sp.Task.Resources, s.replicas(sp)
		replicas, ports, guest = max(replicas, n), max(ports, int64(len(sp.Ports))), max(guest, s.guestOn(sp))
		cpus, memory = max(cpus, r.NanoCPUs, r.ReserveNanoCPUs), max(memory, r.Memory, r.ReserveMemory)
		for kind, limit := range map[string]int64{spec.QuotaCPUs: r.NanoCPUs, spec.QuotaMemory: r.Memory} {
			if key := [2]string{kind, sp.Name}; limit <= 0 {
				u.unlimited[key] = max(u.unlimited[key], n)
			}
		}
	}
	u.add(spec.QuotaReplicas, 1, replicas)
	u.add(spec.QuotaCPUs, replicas, cpus)
	u.add(spec.QuotaMemory, replicas, memory)
	u.add(spec.QuotaPorts, 1, ports)
	u.add(spec.QuotaAddresses, guest, replicas+1) // with the virtual IP
}

// replicas returns how many tasks of a service can run at a time.
func (s *Scope) replicas(sp *spec.ServiceSpec) int64 {
	switch {
	case sp.Attaches():
		return 0
	case sp.Global():
		return int64(len(s.st.NodesWhere(func(n *spec.Node) bool {
			return !slices.ContainsFunc(sp.Constraints, func(text string) bool {
				c, err := spec.ParseConstraint(text)
				return err == nil && !c.Match(*n)
			})
		})))
	case sp.Job() && sp.MaxConcurrent > 0:
		return int64(min(sp.Replicas, sp.MaxConcurrent))
	}
	return int64(sp.Replicas)
}

// guestOn returns on how many networks of others a service takes addresses.
func (s *Scope) guestOn(sp *spec.ServiceSpec) (count int64) {
	if len(sp.Networks) == 0 {
		return 1 // the default network
	}
	for _, a := range sp.Networks {
		if n, err := s.st.Network(a.Network); err == nil && n.Wired() && !s.owns(n.Labels) {
			count++
		}
	}
	return count
}

// Excess refuses a change that takes the usage from one value to another. Above a quota, all that adds nothing to it
// stays allowed.
func (s *Scope) Excess(before, after Usage) error {
	var over []string
	for _, kind := range spec.QuotaKinds() {
		most, limited := s.user.Quota[kind]
		if !limited {
			continue
		}
		if need := after.Amounts[kind]; need > most && need > before.Amounts[kind] {
			over = append(over, fmt.Sprintf("%s: %s needed, %s allowed, %s in use now", kind, after.Amounts.Amount(kind),
				s.user.Quota.Amount(kind), before.Amounts.Amount(kind)))
		}
		var without []string
		for key, replicas := range after.unlimited {
			if key[0] == kind && replicas > before.unlimited[key] {
				without = append(without, key[1])
			}
		}
		if slices.Sort(without); len(without) > 0 {
			flag := map[string]string{spec.QuotaCPUs: "--limit-cpu", spec.QuotaMemory: "--limit-memory"}[kind]
			over = append(over, fmt.Sprintf("%s: %s allowed, and %s would have no limit: set %s, or "+
				"deploy.resources.limits.%[1]s", kind, s.user.Quota.Amount(kind), spec.Few(without), flag))
		}
	}
	if over == nil {
		return nil
	}
	return access.Refusal("the stacks of user %s would exceed their quota (%s): ask for less, or an admin raises it with %s",
		s.user.Name, strings.Join(over, "; "), advice.RaiseQuota.For(s.user.Name))
}

// ScaleWarnings warns a user who has scaled a service down, if the quota will refuse to scale it up again.
func ScaleWarnings(u spec.User, v *spec.Service) (out []string) {
	if v.Previous == nil || v.Spec.Replicas >= v.Previous.Replicas {
		return nil
	}
	r := v.Spec.Task.Resources
	for _, k := range []struct {
		kind, flag string
		limit      int64
	}{{spec.QuotaCPUs, "--limit-cpu", r.NanoCPUs}, {spec.QuotaMemory, "--limit-memory", r.Memory}} {
		if _, limited := u.Quota[k.kind]; limited && k.limit <= 0 {
			out = append(out, fmt.Sprintf("user %s has a quota of %s, so service %s needs %s before it can be scaled up again",
				u.Name, k.kind, v.Spec.Name, k.flag))
		}
	}
	return out
}

// withinQuota refuses a request that takes the user's stacks above a quota. Check has put IDs into it.
func (s *Scope) withinQuota(request any) error {
	if len(s.user.Quota) == 0 {
		return nil
	}
	var next []*spec.ServiceSpec
	var addresses int64
	switch r := request.(type) {
	case *shoalv1.CreateNetworkRequest:
		subnets, _ := api.Prefixes("subnet", r.Subnets) // the call reports the error
		cluster, _ := s.st.Cluster()
		addresses = cmp.Or(sizeOf(subnets), 1<<(32-cluster.SubnetSize))
	case *shoalv1.CreateServiceRequest:
		sp, _ := api.ToServiceSpec(r.Spec) // the same
		next = append(next, &sp)
	case *shoalv1.UpdateServiceRequest:
		v, _ := s.st.ServiceByID(r.Ref)
		next = updated(&v, r)
	case *shoalv1.ConnectNetworkRequest:
		v, _ := s.st.ServiceByID(r.Target)
		v.Spec.Networks = append(slices.Clip(v.Spec.Networks), spec.NetworkAttachment{Network: r.Network})
		next = running(&v)
	default:
		return nil
	}
	return s.Excess(s.Usage(), s.usageWith(next, addresses))
}

// OutgrowsWayBack reports whether a request scales a service to a number of replicas that the user's quota wouldn't allow
// for the version to which its unfinished update may roll back.
func OutgrowsWayBack(st *state.State, u spec.User, r *shoalv1.UpdateServiceRequest) bool {
	v, err := st.Service(r.GetRef())
	if len(u.Quota) == 0 || err != nil {
		return false
	}
	s, back := Of(st, u), rolledBack(&v, updated(&v, r)[0])
	return back != nil && s.Excess(s.Usage(), s.usageWith([]*spec.ServiceSpec{back}, 0)) != nil
}

// rolledBack returns what the managers would roll a service back to by themselves, if next scales it up during an
// update. Such a rollback keeps the number of replicas. Otherwise it returns nil.
func rolledBack(v *spec.Service, next *spec.ServiceSpec) *spec.ServiceSpec {
	unfinished := (v.Update.Active() || v.Update.Paused()) && !v.Update.Back()
	if !unfinished || v.Previous == nil || next.Replicas <= v.Spec.Replicas || next.UpdatePolicy().FailureAction != spec.FailureRollback {
		return nil
	}
	back := *v.Previous
	back.Replicas = next.Replicas
	return &back
}

// updated returns the versions that a service runs after a request.
func updated(v *spec.Service, r *shoalv1.UpdateServiceRequest) []*spec.ServiceSpec {
	now := running(v)
	switch {
	case r.Spec != nil:
		sp, _ := api.ToServiceSpec(r.Spec) // the call reports the error
		if sp.Name = v.Spec.Name; r.Canary == nil && !v.Canary.Active() {
			now = nil
		}
		now = append(now, &sp)
	case r.Rollback && !v.Canary.Active() && v.Previous != nil:
		now = []*spec.ServiceSpec{v.Previous}
	}
	for i, sp := range now {
		if scaled := *sp; r.Replicas != nil {
			scaled.Replicas = int(*r.Replicas)
			now[i] = &scaled
		}
	}
	return now
}

// Turns lets each user make one change at a time, so that two requests can't both take the rest of a quota.
type Turns struct{ byUser sync.Map }

// Take waits for a user's turn, which lasts until done is called.
func (t *Turns) Take(ctx context.Context, user string) (done func(), _ error) {
	turn, _ := t.byUser.LoadOrStore(user, make(chan struct{}, 1))
	select {
	case turn.(chan struct{}) <- struct{}{}:
		return func() { <-turn.(chan struct{}) }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
