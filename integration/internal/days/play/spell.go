package play

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
)

// This file plays spells: the steps during which machines are half-dead, or commands overlap. The cluster doesn't come
// to rest between them, so only the observer checks it.

// spellFaults begin a spell, or go on with one.
var spellFaults = []string{"cut", "disk", "copy", "clock", "unplug", "replug", "wait", "finish"}

// spellCommands are the commands that a spell can have. Any other step ends it.
var spellCommands = []string{"svc create", "svc update", "svc scale", "svc rollback", "svc rm", "stack deploy", "stack rm", "node update"}

// spell is the state of a spell.
type spell struct {
	harmed     map[string]bool // the nodes that a fault has concerned; the others are connected
	lost       map[string]bool // those of them that don't count for the managers' majority
	leaderless bool            // the managers may have lacked their majority
	unplugged  map[string]bool // the nodes that are off
	copied     bool
	since      time.Time      // of the last fault or "begin"
	mends      []func() error // that end the faults
	errands    []*errand      // all commands so far
}

// fitsSpell reports whether a step belongs to the current spell, or begins one.
func (p *Player) fitsSpell(s plan.Step) bool {
	action, _ := s.Action()
	return slices.Contains(spellFaults, action) || (s.Background || p.spell != nil) && slices.Contains(spellCommands, action)
}

// connected reports whether a node is on, and no fault has concerned it.
func (p *Player) connected(node string) bool {
	return node != p.off && (p.spell == nil || !p.spell.harmed[node])
}

// playInSpell carries out a step of a spell.
func (t *turn) playInSpell(ctx context.Context) error {
	if t.spell == nil {
		t.spell = &spell{harmed: map[string]bool{}, lost: map[string]bool{}, unplugged: map[string]bool{}, since: time.Now()}
		t.witness.edit(func(t *truth) { t.starts, t.stops, t.doomed = nil, nil, map[string]time.Duration{} })
		clear(t.claims)
	}
	switch s := t.spell; {
	case t.action == "finish":
		return t.finish(ctx)
	case t.action == "wait" && len(t.args) == 1:
		d, err := time.ParseDuration(t.args[0])
		return errors.Join(err, t.watch(ctx, func() bool { return time.Since(s.since) >= d }))
	case t.Fault():
		err := t.harm(ctx)
		if errors.Is(err, errors.ErrUnsupported) {
			t.Logf("      skipped, because it doesn't fit the world or its state:")
			s.since, err = time.Time{}, nil // no step waits for its effects
		}
		return err
	case t.Background:
		s.since = time.Now()
		s.errands = append(s.errands, t.begin(ctx))
		return nil
	default:
		e := t.begin(ctx)
		s.errands = append(s.errands, e)
		return t.watch(ctx, func() bool { return e.judged })
	}
}

// watch lets the observer work until a condition holds, or a promise is broken.
func (t *turn) watch(ctx context.Context, until func() bool) error {
	for next := time.Now(); ; {
		for _, e := range t.spell.errands {
			if !e.judged && e.hasEnded() {
				t.judge(ctx, e, t.spell.errands)
			}
		}
		if time.Now().After(next) {
			t.checkClaims(ctx)
			t.checkSingles()
			next = time.Now().Add(500 * time.Millisecond)
		}
		if until() || len(where(t.found, t.Expected)) < len(t.found) || !sleep.For(ctx, 20*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// finish waits for the commands that were begun.
func (t *turn) finish(ctx context.Context) error {
	return t.watch(ctx, func() bool { return !slices.ContainsFunc(t.spell.errands, func(e *errand) bool { return !e.judged }) })
}

// harm carries out a fault of a spell. It returns errors.ErrUnsupported for one that doesn't fit the state or the world.
func (t *turn) harm(ctx context.Context) (err error) {
	s := t.spell
	if len(t.args) == 0 || t.world.Node(t.args[0]) == nil {
		return errors.New("there is no such machine")
	}
	n, last := t.world.Node(t.args[0]), t.Words[len(t.Words)-1]
	concerns, loses := []string{n.Name}, true
	if t.action == "cut" && len(t.args) > 1 && t.world.Node(t.args[1]) != nil {
		concerns, loses = t.args[:2], false // each end still has a majority with the third node
	}
	if t.off != "" || !t.before.anyNode(func(node string) bool { return t.connected(node) && !slices.Contains(concerns, node) }) {
		return errors.ErrUnsupported
	}
	var mend func() error
	switch t.action {
	case "cut":
		var c world.Cut
		c, err = t.world.ParseCut(t.args)
		if err == nil {
			err, mend = t.world.Cut(c), t.world.Heal
		}
	case "disk":
		err, mend = n.HarmDisk(sim.Disk(last)), func() error { return n.HarmDisk(sim.Sound) }
	case "clock":
		var offset time.Duration
		if offset, err = time.ParseDuration(last); err == nil {
			err, mend = n.StepClock(offset), func() error { return n.StepClock(0) }
		}
		concerns = nil // the node must go on as before
	case "copy":
		err, s.copied = t.world.Copy(n, t.Has("other-address")), true
	case "unplug":
		clear(t.tags)
		sleep.For(ctx, t.world.Unsaved)
		err, mend = n.PowerOff(), func() error { return t.replug(ctx, n) }
		s.unplugged[n.Name] = true
	case "replug":
		err = t.replug(ctx, n)
	default:
		err = errors.New("it takes other arguments")
	}
	if err != nil {
		return err
	}
	s.since = time.Now()
	if mend != nil {
		s.mends = append(s.mends, mend)
	}
	for _, node := range concerns {
		s.harmed[node], s.lost[node] = true, loses || s.lost[node]
	}
	away := where(t.world.Nodes, func(o *world.Node) bool { return s.lost[o.Name] || !loses && o == n })
	s.leaderless = s.leaderless || !t.hasMajority(away)
	return nil
}

// replug boots a node if the spell has switched it off.
func (t *turn) replug(ctx context.Context, n *world.Node) error {
	if !t.spell.unplugged[n.Name] {
		return nil
	}
	delete(t.spell.unplugged, n.Name)
	return errors.Join(n.Start(), t.unlock(ctx, n))
}

// recover ends a spell, and returns when the cluster is at rest. A day ends with a copy: only one of its two machines
// can stay, and either may lack what the other has acknowledged.
func (t *turn) recover(ctx context.Context) ([]Violation, error) {
	s := t.spell
	if err := t.finish(ctx); err != nil || len(where(t.found, t.Expected)) < len(t.found) {
		return t.found, err
	}
	if s.copied {
		t.over = true
		return t.found, nil
	}
	t.witness.edit(func(t *truth) { t.doomed = nil })
	for _, mend := range s.mends {
		if err := mend(); err != nil {
			return nil, fmt.Errorf("%s: %w", plan.Recover, err)
		}
	}
	// What a node brings back must not reach the others' clients.
	mended := time.Now()
	if err := t.watch(ctx, func() bool { return len(s.mends) == 0 || time.Since(mended) > 2*time.Second }); err != nil {
		return nil, err
	}
	t.spell, t.ended = nil, s
	return t.settle(ctx)
}
