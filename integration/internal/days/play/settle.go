package play

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// Violation is a broken promise.
type Violation struct {
	Kind    string   // starts with the promise's number, like "2/two-writers"
	Subject string   // a service, a volume or a node
	Facts   []string // the circumstances, by which a known failure is told from a new one
	Text    string
}

func (v Violation) String() string {
	return fmt.Sprintf("%s %v: %s: %s", v.Kind, v.Facts, v.Subject, v.Text)
}

// facts are circumstances, of which the true ones count.
type facts map[string]bool

// report adds a violation. The step's action and the subject's role are always among its facts.
func (t *turn) report(kind, subject string, more facts, format string, args ...any) {
	v := Violation{Kind: kind, Subject: subject, Text: fmt.Sprintf(format, args...)}
	usual := facts{
		strings.ReplaceAll(t.action, " ", "-"): true, "docker": t.Docker(), "lose-answer": t.LoseAnswer,
		string(t.now.services[subject].role()): true, "node-down": t.off != "", "spell": t.spell != nil || t.ended != nil,
	}
	for _, set := range []facts{usual, more} {
		for fact, holds := range set {
			if holds && fact != "" {
				v.Facts = append(v.Facts, fact)
			}
		}
	}
	v.Facts = slices.Compact(slices.Sorted(slices.Values(v.Facts)))
	again := t.spell != nil && slices.ContainsFunc(t.found, func(o Violation) bool { return o.Kind == kind && o.Subject == subject })
	if !t.reported[kind+subject] && !again && t.counts(kind) {
		t.found = append(t.found, v)
	}
}

// settle waits until the cluster is at rest with all promises kept, or gives up. No check depends on how long
// anything takes, so a busy machine only makes the day longer.
func (t *turn) settle(ctx context.Context) ([]Violation, error) {
	if t.onlyData {
		return t.settleData(ctx)
	}
	expected := func() bool { return len(where(t.found, t.Expected)) == len(t.found) }
	observed := t.found
	var last string
	var since time.Time
	for deadline := time.Now().Add(world.Patience); ; {
		now, err := t.look(ctx)
		late := time.Now().After(deadline)
		if err == nil {
			t.now, t.found = now, nil
			t.checkRest()
			t.checkBackends(ctx)
			t.checkReach()
			t.checkRestored()
			t.checkOutcome()
			if text := fmt.Sprint(now, len(t.found)); text != last {
				last, since = text, time.Now()
			} else if expected() {
				err = t.checkAtRest(ctx)
				// The last request of an interrupted command may still be on its way.
				if sure := len(t.found) == 0 && !t.interrupted; err == nil && expected() && (sure || time.Since(since) > time.Second) {
					break
				}
			}
		}
		if late {
			if len(t.found) == 0 {
				t.report("3/no-rest", "cluster", nil, "it keeps changing, or doesn't answer: %v", err)
			}
			break
		}
		// It looks less often at a cluster that has stopped moving.
		if !sleep.For(ctx, min(150*time.Millisecond+time.Since(since)/10, time.Second)) {
			return nil, ctx.Err()
		}
	}
	for _, v := range t.found {
		t.reported[v.Kind+v.Subject] = true
		t.over = t.over || v.Kind == machinesAddress
	}
	// Waiting can't undo what these find.
	t.checkData()
	t.checkWriters()
	t.checkBudget()
	t.checkUndisturbed()
	t.checkJobs()
	t.checkAlone()
	t.checkTeams()
	t.checkSecrets(ctx)
	t.checkSingles()
	t.checkRecords()
	return append(observed, t.found...), ctx.Err()
}

// checkAtRest has the checks that ask doctor.
func (t *turn) checkAtRest(ctx context.Context) (err error) {
	if t.warnings, err = t.doctor(ctx); err == nil {
		t.checkDoctor()
		t.checkReaders()
	}
	return err
}
