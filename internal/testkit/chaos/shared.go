package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/chaos/history"
	"github.com/shoalnet/shoal/internal/testkit/chaos/workload"
)

// sharedPrefix starts the names of the workload's objects, which the other checks leave out.
const sharedPrefix = "shared"

func isShared(name string) bool { return strings.HasPrefix(name, sharedPrefix) }

// checkTime is how long the check of one object's history may take.
const checkTime = time.Minute

// startWorkload starts the concurrent clients of a round, with objects of their own.
func (w *world) startWorkload(ctx context.Context) (*workload.Workload, error) {
	labeled, err := w.info(ctx, "node1")
	if err != nil {
		return nil, err
	}
	o := workload.Options{Name: fmt.Sprint(sharedPrefix, w.Rounds), Labeled: labeled.NodeID,
		Seed: w.o.Seed + uint64(w.Rounds), Epoch: w.began}
	for _, n := range w.lab.NodeList {
		o.Nodes = append(o.Nodes, workload.Node{Name: n.Name, Socket: n.Socket})
	}
	return workload.Start(ctx, o), nil
}

// checkHistory checks the commands of a workload that has stopped. If the cluster is quiet, it first
// reads and removes the objects.
func (w *world) checkHistory(ctx context.Context, clients *workload.Workload) {
	if len(w.Problems) == 0 && ctx.Err() == nil {
		manager := workload.Node{Name: w.caughtUp, Socket: w.labNode(w.caughtUp).Socket}
		err := until(ctx, scaled(commandTime), func() error { return clients.Finish(ctx, manager) })
		if err != nil && ctx.Err() == nil {
			w.problem("the shared objects of the quiet cluster: %v", err)
		}
	}
	ops := clients.History()
	outcomes := map[history.Outcome]int{}
	for _, o := range ops {
		if o.Verb != history.Read {
			outcomes[o.Outcome]++
		}
	}
	w.Concurrent += len(ops)
	failures := history.Check(ops, scaled(checkTime))
	for _, f := range failures {
		w.problem("linearizability of %s\n%s", f, savePicture(f))
	}
	if len(failures) == 0 {
		w.say("  linearizable: %d concurrent commands, with %d changes done and %d unknown",
			len(ops), outcomes[history.Done], outcomes[history.Unknown])
	}
}

// savePicture writes a failure's picture to a temporary file, and returns a line that says where.
func savePicture(f history.Failure) string {
	file, err := os.CreateTemp("", "shoal-history-*.html")
	if err == nil {
		err = errors.Join(f.WritePicture(file), file.Close())
	}
	if err != nil {
		return fmt.Sprintf("can't save the picture of all commands: %v", err)
	}
	return "the picture of all commands is in " + file.Name()
}

// awaitChanges waits until clients at some nodes have started and completed n more changes.
func (w *world) awaitChanges(ctx context.Context, clients *workload.Workload, nodes []string, n int) error {
	since := time.Since(w.began)
	return until(ctx, scaled(quietTime), func() error {
		done := slices.DeleteFunc(clients.History(), func(o history.Op) bool {
			changed := o.Verb != history.Read && o.Outcome == history.Done
			return !changed || o.Start < since || !slices.Contains(nodes, o.Node)
		})
		if len(done) < n {
			return fmt.Errorf("clients at %s made %d changes, want %d", strings.Join(nodes, ","), len(done), n)
		}
		return nil
	})
}
