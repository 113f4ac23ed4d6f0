package play

import (
	"context"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/records"
	"github.com/shoalnet/shoal/spec"
)

// This file tells the observer of data what the steps say, and reports its findings (promise 13).

const dataPromise = "13/"

// Records returns how many records the programs have written to each kind of mount.
func (p *Player) Records() map[records.Mount]int { return p.witness.observer.Records() }

// beginData begins a day of data.
func (t *turn) beginData(ctx context.Context) error {
	t.onlyData = true
	const file = "volume.tar"
	if err := t.world.WriteImage(filepath.Join(t.world.Dir, file), plan.VolumeImage, file, plan.VolumeDir); err != nil {
		return err
	}
	return t.world.Run(ctx, world.Command{Node: t.desk(), Args: []string{"shoal", "image", "load", "--all-nodes", "--input", file}}).Err()
}

// tellFault names the nodes of a fault that is about to begin.
func (t *turn) tellFault() {
	t.witness.observer.Away(where(t.args, func(arg string) bool { return t.world.Node(arg) != nil })...)
}

// tellAsks names the jobs that a command is about to ask for. A deploy asks for those whose definition may be new.
func (t *turn) tellAsks(e *errand) {
	o := &t.witness.observer
	switch e.action {
	case "svc create":
		if e.Flag("schedule") == "" {
			o.Ask(e.Flag("name"), "")
		}
	case "svc run", "svc update":
		o.Ask(t.args[0], "")
	case "stack deploy":
		for name, w := range e.wishes {
			if !w.remove && t.deployed[name] != w.release {
				o.Ask(name, w.release)
			}
		}
	}
}

// tellWords passes on what a command that has ended has permitted or removed.
func (t *turn) tellWords(e *errand) {
	if e.denies() {
		return
	}
	o := &t.witness.observer
	_, args := e.Action()
	for name, w := range e.wishes {
		delete(t.deployed, name)
		if w.remove {
			o.Remove(func(service string) bool { return service == name })
		} else if e.action == "stack deploy" && e.result.Code == 0 {
			t.deployed[name] = w.release
		}
	}
	switch e.action {
	case "stack rollback":
		clear(t.deployed)
	case "volume rm", "volume import":
		o.GiveUp(args[0])
	case "volume failover":
		tellFailover(o, e.result.Stderr)
	case "volume prune":
		o.GiveUpNode(e.Flag("node"))
	case "node rm":
		o.GiveUpNode(args[0])
	case "svc create":
		tellSettings(o, e.Flag("name"), e.Step)
	case "svc update":
		tellSettings(o, args[0], e.Step)
	}
}

var failoverLoss = regexp.MustCompile(`the standby of (.*) on \S+ is \S+ old, so what was written after (.{19} \S+) is lost`)

// tellFailover passes on what a failover has said that it gives up.
func tellFailover(o *records.Observer, said string) {
	loss := failoverLoss.FindStringSubmatch(said)
	if loss == nil || strings.Contains(said, "nothing was lost") {
		return
	}
	moment, _ := time.ParseInLocation(time.DateTime+" MST", loss[2], time.Local) //nolint:gosmopolitan // as the command has it
	for name := range strings.SplitSeq(loss[1], ", ") {
		o.FailOver(name, moment)
	}
}

func tellSettings(o *records.Observer, service string, s plan.Step) {
	if s.Has("--on-missing-volume=empty") {
		o.MayStartEmpty(service)
	}
	if s.Has("--update-order=start-first") || s.Has("--single-writer=false") {
		o.MayOverlap(service)
	}
}

// checkRecords reports what the observer has found, when the cluster is at rest.
func (t *turn) checkRecords() {
	o := &t.witness.observer
	if !slices.ContainsFunc(t.now.programs, func(p program) bool { return p.role == plan.Job }) { // it may have ended since
		o.Rest()
	}
	if t.action == "stack rollback" { // it removes the services that the deploy has added
		o.Remove(func(service string) bool {
			return !slices.ContainsFunc(t.now.programs, func(p program) bool { return p.service == service })
		})
	}
	if t.onlyData { // checkKept looks at the disks of other days
		o.CheckDisks(t.world.Dir)
	}
	for _, f := range o.Findings() {
		why := facts{}
		for _, fact := range f.Facts {
			why[fact] = true
		}
		t.report(dataPromise+string(f.Kind), f.Service, why, "%s", f.Text)
	}
}

// A day of data goes on when nothing has changed for dataRest, and after dataPatience in any case.
const dataRest, dataPatience = time.Second, 20 * time.Second

// settleData is settle for a day of data. Any replica may wait, so it only gives the step time for its effects.
func (t *turn) settleData(ctx context.Context) ([]Violation, error) {
	last, began, since := "", time.Now(), time.Now()
	for time.Since(since) < dataRest && time.Since(began) < dataPatience {
		if !sleep.For(ctx, 200*time.Millisecond) {
			return nil, ctx.Err()
		}
		now, err := t.look(ctx)
		if err == nil {
			t.now = now
		}
		if err != nil || now.String() != last || now.busy() {
			last, since = t.now.String(), time.Now()
		}
	}
	t.checkRecords()
	return t.found, nil
}

// busy reports whether something is under way, other than a job's program.
func (s *state) busy() bool {
	unknown := s.anyNode(func(node string) bool { return (node != s.off) != (s.nodes[node].GetStatus() == spec.NodeReady) })
	leaving := slices.ContainsFunc(s.programs, func(p program) bool { return p.stopping || s.services[p.service].Service == nil })
	return unknown || leaving || s.anyService(func(v service) bool {
		return len(v.programs) < len(where(v.tasks, func(t *shoalv1.Task) bool {
			return t.Status.State != spec.TaskPending.String() && t.Node != s.nodes[s.off].GetId()
		}))
	})
}

// counts reports whether a day has a promise.
func (p *Player) counts(kind string) bool { return !p.onlyData || strings.HasPrefix(kind, dataPromise) }
