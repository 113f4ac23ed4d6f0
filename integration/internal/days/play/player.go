package play

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/feature/stack"
	"github.com/shoalnet/shoal/internal/testkit/app"
)

// Nodes is the number of machines in a day's world. All are managers.
const Nodes = 3

// Start creates the world of a day. Its cluster is unencrypted, because days turn encryption on.
type Start func(context.Context) (*world.World, error)

// Simulated is a Start with simulated machines.
func Simulated(ctx context.Context) (*world.World, error) {
	return world.SimulateUnencrypted(ctx, Nodes, Nodes, world.WithWireGuard)
}

// InLab is a Start with the real kernel and containerd.
func InLab(ctx context.Context) (*world.World, error) { return world.Lab(ctx, Nodes) }

// Player plays one day.
type Player struct {
	// Expected reports whether the day can go on after a violation. Such a violation counts after a short wait, and
	// any other only after world.Patience.
	Expected func(Violation) bool
	Logf     func(format string, args ...any)

	world   *world.World
	witness *witness
	now     *state // after the last step

	off       string            // the node that is switched off
	worker    string            // the running node that was demoted
	over      bool              // a violation has left a cluster of which nothing is promised
	keys      []string          // the unlock keys so far
	servers   map[uint16]bool   // whether each server outside of the cluster is up
	done      map[string]bool   // the actions so far
	tags      map[string]string // the build that each image's name was last given to
	builds    map[string]string // the build that each digest stands for
	grants    map[string]bool   // "USER volume=NAME"
	quotas    map[string]int    // the replicas that each team may have; 0: any number
	unplugged map[string]bool   // the volumes whose disk was away
	split     map[string]bool   // the volumes whose name several writers have shared
	removed   map[string]bool   // the nodes with data that have been removed; a new one may have the name
	forsaken  map[string]bool   // the volumes whose writer went on without its data; nothing is promised of them
	reported  map[string]bool   // the violations that last, and were returned before

	onlyData bool              // only the observer of data judges the day
	deployed map[string]string // the release that each service has from a stack file, if that is sure

	wayBack map[string]version // what a rollback of a stack in the next step restores, by service
	halted  bool               // a deploy or a rollback has failed

	spell    *spell                // nil: the cluster comes to rest after each step
	claims   map[string]claim      // by service
	denied   map[[2]string]*errand // the updates that have said "change":"none", by service and release
	commands sync.WaitGroup        // of spells
	day      context.Context       // its end interrupts them
	endDay   context.CancelFunc
}

// New starts a world, with the users and their images.
func New(ctx context.Context, start Start) (*Player, error) {
	w, err := start(ctx)
	if err != nil {
		return nil, err
	}
	p := &Player{
		Expected: func(Violation) bool { return false }, Logf: func(string, ...any) {}, world: w,
		done: map[string]bool{}, tags: map[string]string{}, builds: map[string]string{}, grants: map[string]bool{},
		removed: map[string]bool{}, deployed: map[string]string{},
		unplugged: map[string]bool{}, split: map[string]bool{}, forsaken: map[string]bool{}, reported: map[string]bool{},
		quotas: map[string]int{}, servers: map[uint16]bool{}, claims: map[string]claim{}, denied: map[[2]string]*errand{},
	}
	p.day, p.endDay = context.WithCancel(ctx)
	if err = os.Mkdir(p.witnessDir(), 0o755); err == nil {
		p.witness, err = listen(filepath.Join(w.Dir, app.WitnessSocket))
	}
	if err != nil {
		return nil, errors.Join(err, w.Close())
	}
	err = w.AddUser(ctx, p.desk(), plan.Viewer, "--role=view")
	for _, team := range plan.Teams {
		err = errors.Join(err, p.addTeam(ctx, team))
	}
	for _, port := range plan.Servers {
		p.servers[port], err = true, errors.Join(err, w.Serve(port, true))
	}
	if err == nil {
		p.now, err = p.look(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, p.Close())
	}
	return p, nil
}

func (p *Player) addTeam(ctx context.Context, team string) error {
	w := p.world
	err := errors.Join(p.WriteFile(team+".conf", []byte(plan.Password(team))),
		w.AddUser(ctx, p.desk(), team, "--role=deploy", "--stack="+team, "--grant=network=none", "--grant=bind="+p.witnessDir()+":ro"))
	for n := range plan.Builds + 1 {
		name, build := plan.Image(team), fmt.Sprintf("%s-%d.tar", team, n) // a build has its archive's name
		if n == 0 {
			name = plan.NextImage(team)
		}
		if err = errors.Join(err, w.WriteImage(filepath.Join(w.Dir, build), name, build)); n <= 1 {
			load := world.Command{Node: p.desk(), Args: []string{"shoal", "image", "load", "--all-nodes", "--input", build}}
			p.tags[name], err = build, errors.Join(err, w.Run(ctx, load).Err())
		}
	}
	return err
}

// Close ends the day and its world.
func (p *Player) Close() error {
	defer p.witness.close()
	p.endDay()
	p.commands.Wait()
	return p.world.Close()
}

// WriteFile saves a file for the steps.
func (p *Player) WriteFile(name string, text []byte) error {
	return os.WriteFile(filepath.Join(p.world.Dir, name), bytes.ReplaceAll(text, []byte(plan.WitnessDir), []byte(p.witnessDir())), 0o644)
}

func (p *Player) witnessDir() string {
	return filepath.Join(p.world.Dir, filepath.Dir(app.WitnessSocket))
}

// desk returns the node on which root types.
func (p *Player) desk() *world.Node {
	managers := where(p.world.Nodes, func(n *world.Node) bool { return n.Name != p.off && n.Name != p.worker })
	return append(where(managers, func(n *world.Node) bool { return p.connected(n.Name) }), managers...)[0]
}

// turn is one step with its outcome.
type turn struct {
	*Player
	plan.Step
	action      string
	args        []string
	before      *state
	result      world.Result
	interrupted bool
	planned     []stack.Change // by its dry run
	warnings    []string       // of doctor
	holders     []string       // of the floating address, when the command returned
	imported    *backup        // what the command has imported
	stranded    []program      // that didn't start again while no manager answered
	unleased    []program      // single writers that did
	ended       *spell         // that this step has ended
	answered    int            // how many answers the observer has got
	found       []Violation
}

// Play carries out a step, waits for the cluster to come to rest, and returns the promises that it has broken. It
// skips a step that doesn't fit the state, like the start of a node while none is off.
func (p *Player) Play(ctx context.Context, step plan.Step) ([]Violation, error) {
	if p.spell != nil && !p.over && !p.fitsSpell(step) && step.Words[0] != plan.Recover {
		if found, err := p.Play(ctx, plan.ParseStep(plan.Recover)); err != nil || len(found) > 0 {
			return found, err
		}
	}
	began := time.Now()
	resolved, fits := p.resolve(step)
	if !fits || p.over || p.spell == nil && step.Words[0] == plan.Recover {
		p.Logf("skipped: %s", step)
		return nil, nil
	}
	t := &turn{Player: p, Step: resolved, before: p.now}
	t.action, t.args = t.Action()
	p.done[t.action] = true
	found, err := t.play(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", resolved, err)
	}
	t.noteWayBack()
	p.Logf("%4.1fs %3d answers  %s", time.Since(began).Seconds(), t.answered, resolved)
	if t.result.Code != 0 || strings.Contains(t.result.Stderr, "warning:") {
		p.Logf("      %s", lastLine(t.result.Stderr))
	}
	if len(where(found, p.Expected)) < len(found) {
		var logs bytes.Buffer
		p.world.WriteLogs(&logs, 20)
		p.Logf("%s\nbefore:\n%s\nafter:\n%s\n%s", t.result.Stderr, t.before, p.now, &logs)
	}
	return found, nil
}

// play carries out the step, and returns the promises that it has broken.
func (t *turn) play(ctx context.Context) ([]Violation, error) {
	switch {
	case t.action == plan.Recover:
		return t.recover(ctx)
	case t.action == plan.OnlyData:
		return nil, t.beginData(ctx)
	case t.Fault():
		t.tellFault()
	}
	if t.fitsSpell(t.Step) {
		err := t.playInSpell(ctx)
		return t.found, err
	}
	t.witness.edit(func(t *truth) { t.starts, t.stops = nil, nil })
	clear(t.claims)
	if !t.Fault() {
		e := t.newErrand()
		t.command(ctx)
		e.end(t.result, t.interrupted)
		t.judge(ctx, e, nil)
	} else if err := t.fault(ctx); err != nil {
		return nil, err
	}
	return t.settle(ctx)
}
