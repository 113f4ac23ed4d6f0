package chaos

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/chaos/observer"
)

// This file has the rounds of deploys. Three apps get episodes at the same time, first without a fault and then with one.
// The round makes and removes its services itself, so the model doesn't have them.

const (
	// calmTime is how long episodes begin before the fault.
	calmTime = 15 * time.Second
	// faultTime is how long they begin during the fault. It is longer than a single writer's replacement waits.
	faultTime = 35 * time.Second
	// overtime is how much longer a fault lasts that leaves the managers no majority. Others last until all commands have ended.
	overtime = 15 * time.Second
)

// deploys is a round of deploys. Only its first goroutine uses the world's model and random numbers.
type deploys struct {
	w         *world
	dir       string // with the journal and the stack files
	journal   observer.Journal
	apps      []*app
	managers  []string
	drainable string // the node that episodes drain; "": none
	turn      atomic.Int64
	// movesUntil is the time, in Unix milliseconds, until which a drain may move the replicas of all apps.
	movesUntil atomic.Int64

	// scene is locked while the fault begins or ends. It guards the following fields.
	scene      sync.RWMutex
	troubled   bool      // set from the fault's beginning on
	leaderless bool      // the fault concerns so many managers that commands can't end
	silence    bool      // the fault may lose requests of connected nodes
	noticed    time.Time // from when deploys must succeed despite the fault; zero: they may always fail
	away       []string  // the nodes that the fault concerns
	blind      []string  // further nodes whose clients don't count
}

func (r *deploys) isTroubled() bool     { return r.read(&r.troubled) }
func (r *deploys) lacksMajority() bool  { return r.read(&r.leaderless) }
func (r *deploys) excusesSilence() bool { return r.read(&r.silence) }

// avoidsFault reports whether the managers have had the time to keep new replicas away from the fault.
func (r *deploys) avoidsFault() bool {
	r.scene.RLock()
	defer r.scene.RUnlock()
	return !r.noticed.IsZero() && time.Now().After(r.noticed)
}

func (r *deploys) read(flag *bool) bool {
	r.scene.RLock()
	defer r.scene.RUnlock()
	return *flag
}

// wellManagers returns the managers that the fault doesn't concern. The scene is locked.
func (r *deploys) wellManagers() []string {
	return slices.DeleteFunc(slices.Clone(r.managers), func(n string) bool { return slices.Contains(r.away, n) })
}

// manager returns each of the well managers in turn.
func (r *deploys) manager() string {
	r.scene.RLock()
	defer r.scene.RUnlock()
	well := r.wellManagers()
	if len(well) == 0 {
		well = r.managers
	}
	return well[int(r.turn.Add(1))%len(well)]
}

func (r *deploys) problem(format string, args ...any) { r.w.problem(format, args...) }

func (r *deploys) failed() bool {
	r.w.count.Lock()
	defer r.w.count.Unlock()
	return len(r.w.Problems) > 0
}

// runs returns the runs of a version in the journal.
func (r *deploys) runs(version string) []observer.Run {
	runs, err := r.journal.Runs(version)
	if err != nil {
		r.problem("read the journal: %v", err)
	}
	return runs
}

// deployRound is a round of deploys.
func (w *world) deployRound(ctx context.Context) {
	if w.caughtUp == "" { // a quiet point makes the clients
		w.awaitQuiet(ctx)
	}
	r, err := w.newDeploys()
	if err != nil {
		w.problem("prepare the deploys: %v", err)
		return
	}
	w.deploys = r
	defer func() {
		w.deploys = nil
		if !w.o.Keep || !r.failed() {
			_ = os.RemoveAll(r.dir)
		}
	}()
	for _, step := range []func(context.Context){r.startWriters, r.withoutFault, r.withFault, r.recover, r.remove, w.checkQuiet} {
		if r.failed() || ctx.Err() != nil {
			return
		}
		step(ctx)
	}
}

func (w *world) newDeploys() (*deploys, error) {
	dir, err := os.MkdirTemp("", "shoal-"+w.o.Name+"-") // tasks can't see the lab's directory
	if err != nil {
		return nil, err
	}
	r := &deploys{w: w, dir: dir, journal: observer.Journal(filepath.Join(dir, "journal")), managers: w.model.managers()}
	for range 3 {
		r.apps = append(r.apps, &app{name: w.model.name("app"), rng: rand.New(rand.NewPCG(w.rng.Uint64(), 0))})
	}
	if a := r.apps[2]; w.lab.Containerd != 0 {
		a.stack, a.name = a.name, a.name+"_web"
	}
	active := w.model.active()
	if n := pick(w, active); len(active) > 3 && w.mayHold(slices.DeleteFunc(active, func(o string) bool { return o == n })) {
		r.drainable = n
	}
	return r, os.WriteFile(string(r.journal), nil, 0o600)
}

// each runs fn for all apps at the same time. The channel is closed when all have returned.
func (r *deploys) each(fn func(*app)) <-chan struct{} {
	var all sync.WaitGroup
	for _, a := range r.apps {
		all.Go(func() { fn(a) })
	}
	done := make(chan struct{})
	go func() {
		all.Wait()
		close(done)
	}()
	return done
}

// play begins episodes until some time has passed, or a problem is found.
func (r *deploys) play(ctx context.Context, length time.Duration) <-chan struct{} {
	end := time.Now().Add(length)
	return r.each(func(a *app) {
		for time.Now().Before(end) && ctx.Err() == nil && !r.failed() {
			r.episode(ctx, a)
		}
	})
}

// settleAll gives each app a known version.
func (r *deploys) settleAll(ctx context.Context) {
	end := time.Now().Add(scaled(quietTime))
	<-r.each(func(a *app) {
		for (a.sound == nil || a.claim.Max == 0) && ctx.Err() == nil && !r.failed() {
			if time.Now().After(end) {
				r.problem("no deploy of %s succeeds, although no fault lasts", a.name)
				return
			}
			r.settle(ctx, a)
		}
	})
}

func (r *deploys) withoutFault(ctx context.Context) {
	r.settleAll(ctx)
	if slices.ContainsFunc(userFaults, r.allows) {
		<-r.play(ctx, calmTime)
		r.settleAll(ctx)
	}
}

// withFault plays episodes while one fault lasts. Every second fault begins in the middle of the first episodes.
func (r *deploys) withFault(ctx context.Context) {
	w := r.w
	kinds := w.enabled(false)
	if len(kinds) == 0 {
		<-r.play(ctx, faultTime)
		return
	}
	// A round has only one fault, so none comes again before all have come.
	rarest := slices.MinFunc(kinds, func(a, b kind) int { return w.met[a.name] - w.met[b.name] })
	kinds = slices.DeleteFunc(kinds, func(k kind) bool { return w.met[k.name] > w.met[rarest.name] })
	k, head := pick(w, kinds), time.Duration(w.rng.IntN(2)*w.rng.IntN(5000))*time.Millisecond
	w.met[k.name]++
	var played <-chan struct{}
	if head > 0 {
		played = r.play(ctx, head+faultTime)
		sleep.For(ctx, head)
	}
	f, writers := r.inject(ctx, k)
	if played == nil {
		played = r.play(ctx, faultTime)
	}
	select {
	case <-played:
	case <-time.After(faultTime + overtime):
	}
	r.checkWriters(ctx, writers)
	if !r.lacksMajority() && !r.failed() {
		<-played
	}
	if f != nil && f.afterDeploys != nil && !r.failed() {
		f.afterDeploys(ctx)
	}
	if r.failed() && w.o.Keep && !r.lacksMajority() {
		f = nil // it stays, to be examined
	}
	r.end(ctx, f)
	<-played
}

// inject makes the round's fault. It returns the writers that must outlive the fault.
func (r *deploys) inject(ctx context.Context, k kind) (*fault, []observer.Run) {
	r.scene.Lock()
	defer r.scene.Unlock()
	writers := r.writersByNode()
	f, err := r.w.inject(ctx, k)
	if err != nil {
		r.w.say("  fault %s: not made: %v", k.name, err)
		f = nil
	}
	r.troubled = f == nil || !f.harmless
	if f == nil {
		return nil, nil
	}
	r.silence = f.lossy
	if !f.harmless {
		r.away, r.blind = f.nodes, []string{f.far}
	}
	r.leaderless = 2*len(r.wellManagers()) <= len(r.managers)
	if f.off || k.disks || k.name == "full-disk" {
		r.noticed = time.Now().Add(followTime)
	}
	return f, r.spared(writers)
}

// end heals the fault. Its nodes stay away until the cluster has recovered.
func (r *deploys) end(ctx context.Context, f *fault) {
	r.scene.Lock()
	defer r.scene.Unlock()
	if f != nil {
		r.w.heal(ctx, f)
	}
	r.leaderless, r.noticed = false, time.Time{}
}

// recheck wants no outdated version to answer, for some time.
func (r *deploys) recheck(ctx context.Context, length time.Duration, why string) {
	end := time.Now().Add(length)
	<-r.each(func(a *app) {
		for a.known && time.Now().Before(end) && sleep.For(ctx, 500*time.Millisecond) {
			s, err := r.look(ctx, a)
			if err == nil {
				err = a.claim.Stale(s)
			}
			a.known = r.verdict(ctx, err, "%s. %s had %s before", why, a.name, a.claim)
		}
	})
}

// recover checks that the fault's nodes bring nothing outdated back, and that all nodes then follow a deploy.
func (r *deploys) recover(ctx context.Context) {
	r.recheck(ctx, 5*time.Second, "the fault has ended")
	if r.drainable != "" { // the fault may have kept an episode from that
		r.persist(ctx, "node", "update", "--availability", "active", r.drainable)
	}
	r.settleAll(ctx)
	r.scene.Lock()
	r.away, r.blind, r.silence = nil, nil, true // a node that has booted has no client until the quiet point
	r.scene.Unlock()
	<-r.each(func(a *app) {
		if !r.failed() {
			r.comes(ctx, a, a.claim, quietTime, "the fault has ended, and "+a.name+" was deployed")
		}
	})
}

// persist repeats a command until it succeeds, or finds its object missing.
func (r *deploys) persist(ctx context.Context, args ...string) {
	err := until(ctx, scaled(quietTime), func() error { return r.w.did(ctx, r.manager(), "not_found", args...) })
	r.verdict(ctx, err, "no fault lasts")
}

// remove removes the round's services, and makes the checks that need the whole journal.
func (r *deploys) remove(ctx context.Context) {
	r.persist(ctx, "svc", "rm", r.writerName())
	<-r.each(func(a *app) {
		r.persist(ctx, "svc", "rm", a.name)
		r.comes(ctx, a, observer.Claim{}, followTime, a.name+" was removed")
		for _, v := range a.unmade {
			if runs := r.runs(v); len(runs) > 0 {
				r.problem(`the deploy of %s failed with the change "none", but %s has started`, v, runs[0].Host)
			}
		}
	})
	r.checkWriters(ctx, nil)
	r.w.say("  the journal has %d runs of single writers", len(r.runs(r.writerVersion())))
}
