package chaos

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/chaos/observer"
)

// An episode is one command for an app, or a deploy with a command that overlaps it. It begins with a known version, so
// the commands' results say what must run afterwards.

// unknownName is a service that doesn't exist. A command that also names it fails half way.
const unknownName = "nothing"

// The faults of users, which Options.Faults selects like those of machines.
const (
	crashes  = "crashing-version"
	overlaps = "overlap"
	typos    = "unknown-name"
)

var userFaults = []string{crashes, overlaps, typos}

// allows reports whether episodes may have a fault of users.
func (r *deploys) allows(fault string) bool {
	return len(r.w.o.Faults) == 0 || slices.Contains(r.w.o.Faults, fault)
}

// episode gives an app its next commands.
func (r *deploys) episode(ctx context.Context, a *app) {
	if a.sound == nil {
		r.settle(ctx, a)
		return
	}
	switch kind := a.rng.IntN(10); {
	case kind < 2:
		r.single(ctx, a, r.scale(a, 0), r.allows(typos) && a.rng.IntN(4) == 0)
	case kind < 3:
		r.single(ctx, a, &order{kind: removing, args: []string{"svc", "rm", a.name}, detached: true}, r.allows(typos) && a.rng.IntN(3) == 0)
	default:
		r.overlap(ctx, a)
	}
}

// settle deploys a sound version, whatever ran before.
func (r *deploys) settle(ctx context.Context, a *app) {
	o := r.deploy(a, a.quickVersion(), 3+a.rng.IntN(3), false)
	a.known = false
	r.give(ctx, o, o.version.timers())
	if o.Code == "not_found" || o.Code == "already_exists" { // an earlier command had left it open
		a.exists = o.Code == "already_exists"
		return
	}
	a.exists = true
	if o.ok {
		r.leaves(ctx, a, o, o.version, o.version.runs(o.replicas, o.replicas))
		return
	}
	r.checkFailure(ctx, a, o)
	sleep.For(ctx, time.Second)
}

// checkFailure wants a reason why the deploy of a sound version has failed. A bad disk or a dead node is none for long,
// because other nodes can run the replicas. But a stack's replicas wait for others that may write to their directory.
func (r *deploys) checkFailure(ctx context.Context, a *app, o *order) {
	switch {
	case o.hung || ctx.Err() != nil:
	case !r.isTroubled():
		r.problem("%s, without a fault: %s", o, o.Error)
	case o.late && r.avoidsFault() && a.stack == "":
		r.problem("%s, although the fault had begun more than %s before, and other nodes are well: %s", o, followTime, o.Error)
	}
}

// leaves checks the claim of the command that has ended last, and keeps it. v is the version that it names.
func (r *deploys) leaves(ctx context.Context, a *app, o *order, v *version, claim observer.Claim) {
	a.claim, a.known, a.sound = claim, r.check(ctx, a, o, claim), nil
	if a.known && v != nil && !v.crashes && claim.Min == claim.Max {
		a.sound = v
	}
}

// check wants a claim to hold at once, if the command has waited for it, and has exited with 0 and no warning.
func (r *deploys) check(ctx context.Context, a *app, o *order, claim observer.Claim) bool {
	if o.ok && !o.warned && !o.detached {
		return r.holds(ctx, a, claim, o.String())
	}
	return r.comes(ctx, a, claim, followTime, o.String())
}

// scale returns a command that changes the number of replicas, to at least some.
func (r *deploys) scale(a *app, least int) *order {
	o := &order{kind: scaling, replicas: a.claim.Max, detached: least > 0 && a.rng.IntN(2) == 0}
	for o.replicas == a.claim.Max {
		o.replicas = max(least, a.rng.IntN(mostReplicas+2)-1)
	}
	o.args = []string{"svc", "scale", fmt.Sprintf("%s=%d", a.name, o.replicas)}
	if o.detached {
		o.args = append(o.args, "-d")
	}
	return o
}

// single gives a scale or a removal. With half, the command also names a service that doesn't exist.
func (r *deploys) single(ctx context.Context, a *app, o *order, half bool) {
	if half && o.kind == scaling {
		o.args = append(o.args, unknownName+"=1")
	} else if half {
		o.args = append(o.args, unknownName)
	}
	r.give(ctx, o, 0)
	switch {
	case o.Change == "none":
		sleep.For(ctx, 2*time.Second) // a change would show by then
		r.leaves(ctx, a, o, a.sound, a.claim)
	case !o.ok && (r.isTroubled() || o.Change != "pending"):
		a.known, a.sound = false, nil
	case o.kind == removing:
		a.exists = false
		r.leaves(ctx, a, o, nil, observer.Claim{})
	default:
		r.leaves(ctx, a, o, a.sound, a.sound.runs(o.replicas, o.replicas))
	}
}

// second returns the command that overlaps a deploy, or nil.
func (r *deploys) second(a *app) *order {
	switch kind := a.rng.IntN(12); {
	case !r.allows(overlaps):
	case kind < 4:
		return r.scale(a, 1)
	case kind < 6:
		return &order{kind: rollingBack, args: []string{"svc", "rollback", a.name}}
	case kind < 7:
		return &order{kind: removing, args: []string{"svc", "rm", a.name}, detached: true}
	case kind < 10 && a.stack != "":
		return r.deploy(a, a.quickVersion(), 2+a.rng.IntN(3), true)
	case kind < 10 && a == r.apps[0] && r.drainable != "":
		return &order{kind: draining, args: []string{"node", "update", "--availability", "drain", r.drainable}, node: r.drainable}
	}
	return nil
}

// pair is a deploy, and the command that overlaps it.
type pair struct {
	old           *version
	before        observer.Claim
	first, second *order // second is nil if there is none
}

// replaces reports whether the second command changes the version too.
func (p pair) replaces() bool {
	return p.second != nil && p.second.kind != scaling && p.second.kind != draining
}

// overlap deploys a random version, and gives a second command after a random time.
func (r *deploys) overlap(ctx context.Context, a *app) {
	replicas := a.claim.Max
	if replicas < 2 {
		replicas = 2 + a.rng.IntN(3)
	}
	v := a.randomVersion()
	if r.allows(crashes) && a.rng.IntN(5) < 3 {
		a.spoil(v)
	}
	p := pair{old: a.sound, before: a.claim, first: r.deploy(a, v, replicas, a.rng.IntN(2) == 0), second: r.second(a)}
	pause := time.Duration(a.rng.Int64N(int64(v.monitor + 2*time.Second)))
	a.known, a.sound = false, nil
	firstEnded, firstChecked := make(chan struct{}), make(chan struct{})
	go func(p pair) {
		defer close(firstChecked)
		r.give(ctx, p.first, v.timers())
		close(firstEnded)
		r.checkFirst(ctx, a, p)
	}(p)
	// The order of two changes of the version must be known, so the second one waits until the first has begun.
	if p.replaces() && !r.awaitStart(ctx, v, firstEnded) {
		p.second = nil
	}
	if p.second != nil {
		sleep.For(ctx, pause)
		if p.second.kind == draining {
			r.movesUntil.Store(math.MaxInt64)
		}
		r.give(ctx, p.second, v.timers())
		r.checkSecond(ctx, a, p)
	}
	<-firstChecked
	if p.first.Change == "none" {
		a.unmade = append(a.unmade, v.name)
	}
	if !p.first.hung && ctx.Err() == nil {
		r.checkOutcome(ctx, a, p)
	}
	if p.second != nil && p.second.kind == draining {
		r.give(ctx, &order{kind: draining, args: []string{"node", "update", "--availability", "active", p.second.node}}, 0)
		r.movesUntil.Store(time.Now().Add(followTime).UnixMilli())
	}
}

// awaitStart returns whether a program of a version has started before its deploy has ended.
func (r *deploys) awaitStart(ctx context.Context, v *version, ended <-chan struct{}) bool {
	for len(r.runs(v.name)) == 0 {
		select {
		case <-ended:
			return len(r.runs(v.name)) > 0
		case <-ctx.Done():
			return false
		case <-time.After(100 * time.Millisecond):
		}
	}
	return true
}

// checkFirst checks a deploy when it has ended. The second command may be under way, or may come in a moment.
func (r *deploys) checkFirst(ctx context.Context, a *app, p pair) {
	o, v, starts := p.first, p.first.version, len(r.runs(p.first.version.name))
	calm := !r.isTroubled() && !o.hung && ctx.Err() == nil
	switch {
	case !o.ok && !p.replaces() && !v.crashes:
		r.checkFailure(ctx, a, o)
	case o.Change == "pending" && calm && !p.replaces() && starts == 0:
		r.problem("%s, but no program of that version has started", o)
	case !o.ok:
	case calm && v.crashes && v.after+scaled(time.Second) < v.monitor:
		r.problem("%s, although that version crashes after %s, and is watched for %s", o, v.after, v.monitor)
	case p.replaces() && starts < o.replicas:
		r.problem("%s, but only %d of its %d replicas have ever started", o, starts, o.replicas)
	case p.second != nil && !p.replaces():
		r.check(ctx, a, o, observer.Claim{Versions: []string{v.name}, Unsteady: true})
	}
}

// checkSecond checks the second command when it has ended, if it decides the version.
func (r *deploys) checkSecond(ctx context.Context, a *app, p pair) {
	switch o := p.second; {
	case !o.ok && o.kind == deploying && o.Change == "none":
		a.unmade = append(a.unmade, o.version.name)
	case !o.ok:
	case o.kind == deploying:
		r.leaves(ctx, a, o, o.version, o.version.runs(o.replicas, o.replicas))
	case o.kind == removing:
		a.exists = false
		r.leaves(ctx, a, o, nil, observer.Claim{})
	case o.kind == rollingBack && p.first.version.action == "rollback" && (p.first.version.crashes || r.isTroubled()):
		// After an automatic rollback, the command may return to the newer version.
	case o.kind == rollingBack:
		r.leaves(ctx, a, o, p.old, p.old.runs(p.before.Max, p.before.Max))
	}
}

// checkOutcome checks what a deploy has left when both commands have ended, unless the second one decides that.
func (r *deploys) checkOutcome(ctx context.Context, a *app, p pair) {
	if p.replaces() {
		return
	}
	first, v := p.first, p.first.version
	counts := []int{first.replicas}
	if !first.ok {
		counts = []int{p.before.Max}
	}
	if p.second != nil && p.second.kind == scaling {
		counts = append(counts, p.second.replicas, first.replicas) // their order is open, and a rollback may undo a scale
	}
	least, most := slices.Min(counts), slices.Max(counts)
	why := first.String()
	if p.second != nil {
		why += ", and " + p.second.String()
	}
	// eventually is leaves for an end that no command has waited for.
	eventually := func(v *version) {
		a.claim = v.runs(least, most)
		if p.second != nil && p.second.ok && !r.isTroubled() {
			a.claim.Drained = p.second.node
		}
		a.known = r.comes(ctx, a, a.claim, followTime, why)
		a.claim.Drained = ""
		if a.known && !v.crashes && least == most {
			a.sound = v
		}
	}
	switch {
	case first.ok && p.second == nil:
		r.leaves(ctx, a, first, v, v.runs(least, most))
	case first.ok:
		eventually(v)
	case first.Change == "none":
		eventually(p.old)
	case first.Change != "pending" || r.isTroubled(): // the update may go on
	case v.action == "rollback":
		why += ", with the failure action rollback"
		eventually(p.old)
	default:
		back := &order{kind: rollingBack, args: []string{"svc", "rollback", a.name}}
		r.give(ctx, back, v.timers())
		if back.ok {
			r.leaves(ctx, a, back, p.old, p.old.runs(least, most))
		} else if !r.isTroubled() && !back.hung {
			r.problem("%s. Then %s, although %s is sound: %s", why, back, p.old.name, back.Error)
		}
	}
}
