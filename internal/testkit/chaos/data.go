package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	testapp "github.com/shoalnet/shoal/internal/testkit/app"
	"github.com/shoalnet/shoal/internal/testkit/records"
)

// This file has the rounds of data. A service writes to each kind of mount, and gets commands: first without a fault, and
// then with one. Package records judges them. The round makes and removes its services itself, so the model doesn't have them.

const (
	dataCommands = 10               // without a fault
	dataPause    = 2 * time.Second  // after each command, for its effects
	dataFault    = 25 * time.Second // how long the fault lasts
)

// losesDisk are the faults after which the user gives up a node's data.
var losesDisk = []string{"lost-disk", "reinstall", "torn-file"}

// dataRound is a round of data.
type dataRound struct {
	w        *world
	dir      string // with the observer's socket, and the nodes' directories
	name     string // begins the names of its services, volumes and secret
	observer records.Observer
	services []string // all that it has made
	release  int
}

func (w *world) dataRound(ctx context.Context) {
	if w.caughtUp == "" { // a quiet point makes the clients, which some faults need
		w.awaitQuiet(ctx)
	}
	r := &dataRound{w: w, name: w.model.name("data")}
	stop, err := r.prepare(ctx)
	if err != nil {
		w.problem("prepare the round of data: %v", err)
		return
	}
	defer stop()
	for _, step := range []func(context.Context){r.create, r.withoutFault, r.withFault, r.remove, w.checkQuiet} {
		if len(w.Problems) > 0 || ctx.Err() != nil {
			return
		}
		step(ctx)
	}
}

// prepare gives the round its image, its directory and its observer.
func (r *dataRound) prepare(ctx context.Context) (stop func(), err error) {
	if err := r.w.load(ctx, volumeImage, map[string]any{"Volumes": map[string]struct{}{volumeDir: {}}}); err != nil {
		return nil, err
	}
	r.dir, err = os.MkdirTemp("", "shoal-"+r.w.o.Name+"-") // tasks can't see the lab's directory
	if err != nil {
		return nil, err
	}
	for _, dir := range []string{filepath.Dir(testapp.WitnessSocket), string(records.Directory), string(records.Share)} {
		err = errors.Join(err, os.Mkdir(filepath.Join(r.dir, dir), 0o755))
	}
	var deafen func()
	if err == nil {
		deafen, err = r.observer.Listen(filepath.Join(r.dir, testapp.WitnessSocket))
	}
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(r.dir))
	}
	return func() {
		deafen()
		if !r.w.o.Keep || len(r.w.Problems) == 0 {
			_ = os.RemoveAll(r.dir)
		}
	}, nil
}

// create makes a writer for each kind of mount, and a job. All must work, or the round would check nothing.
func (r *dataRound) create(ctx context.Context) {
	r.newSecret(ctx, "create")
	for _, m := range dataMounts {
		r.createService(ctx, r.writer(m), m, "--env", "DATA=rw", "--env", "EVERY=300ms")
	}
	r.createJob(ctx, r.name+"-seed", "")
	err := until(ctx, scaled(quietTime), func() error {
		written := r.observer.Records()
		if i := slices.IndexFunc(dataMounts, func(m records.Mount) bool { return written[m] == 0 }); i >= 0 {
			return fmt.Errorf("%s writes nothing", r.writer(dataMounts[i]))
		}
		return nil
	})
	if err != nil && ctx.Err() == nil {
		r.w.problem("without a fault: %v", err)
	}
}

func (r *dataRound) withoutFault(ctx context.Context) {
	for i := 0; i < dataCommands && len(r.w.Problems) == 0 && ctx.Err() == nil; i++ {
		r.command(ctx)
		r.judge(ctx, "without a fault")
	}
}

// withFault gives commands during one fault. Any fault may make the managers doubt any node.
func (r *dataRound) withFault(ctx context.Context) {
	w := r.w
	// Nothing is promised of two machines with one disk.
	kinds := slices.DeleteFunc(w.enabled(false), func(k kind) bool { return k.name == "copy" })
	if len(kinds) == 0 {
		return
	}
	k := pick(w, kinds)
	r.observer.Rest()
	r.observer.Away(sorted(w.model.nodes)...)
	w.target = r.nodeOf(ctx, r.writer(pick(w, dataMounts)))
	f, err := w.inject(ctx, k)
	w.target = ""
	if err != nil {
		w.say("  fault %s: not made: %v", k.name, err)
		f = nil
	}
	if f != nil && slices.Contains(losesDisk, k.name) {
		r.observer.GiveUpNode(f.nodes[0])
	}
	for end := time.Now().Add(dataFault); time.Now().Before(end) && ctx.Err() == nil; {
		r.command(ctx)
	}
	if f != nil {
		w.heal(ctx, f)
	}
	sleep.For(ctx, scaled(settled))
	r.judge(ctx, "after the fault "+k.name)
}

// judge reports the observer's findings.
func (r *dataRound) judge(ctx context.Context, when string) {
	dirs := []string{r.dir}
	for _, n := range sorted(r.w.model.nodes) {
		dirs = append(dirs, r.w.data(n))
	}
	r.observer.CheckDisks(dirs...)
	for _, f := range r.observer.Findings() {
		if ctx.Err() == nil {
			r.w.problem("%s: %s", when, f)
		}
	}
}

// remove removes the round's services, and then all volumes.
func (r *dataRound) remove(ctx context.Context) {
	w := r.w
	for _, n := range r.observer.Records() {
		w.Records += n
	}
	persist := func(args ...string) {
		err := until(ctx, scaled(quietTime), func() error { return w.did(ctx, w.manager(), "not_found", args...) })
		if err != nil && ctx.Err() == nil {
			w.problem("no fault lasts: %v", err)
		}
	}
	for _, name := range r.services {
		persist("svc", "rm", name)
	}
	persist("secret", "rm", r.name) // it is in use until the last task has gone
	for _, n := range sorted(w.model.nodes) {
		persist("volume", "prune", "--all", "--force", "--node", n)
	}
}
