package chaos

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/chaos/workload"
)

// Options of Run.
type Options struct {
	Seed     uint64
	Duration time.Duration // rounds are begun until it is over
	Rounds   int           // at most; 0: as many as Duration has room for
	Bin      string        // directory of the binaries shoal and whoami
	Name     string        // of the lab
	Nodes    int           // 0: 5
	Faults   []string      // only these; empty: all that are enabled
	DataPath string        // of every agent; empty: its own choice
	Mesh     bool          // a cluster with the mesh, and three nodes behind NATs
	Keep     bool          // leave the lab when something was found
	Out      io.Writer     // what is done, a line each
	// LeaderFaults, if set, replace a round's random steps: each hits the leader in turn (leader.go).
	LeaderFaults []string
	// Deploys makes every round one of deploys. Otherwise every second round of a long run is.
	Deploys bool
	// Data makes every round one of data. Otherwise every fourth round of a long run is.
	Data bool
}

// long reports whether a run has time for half-dead machines and rounds of deploys.
func (o Options) long() bool { return o.Deploys || o.Data || o.Duration >= disasterAfter }

// needsDisks reports whether a run can have a fault that needs the lab's disks, and whether it was asked for one.
func (o Options) needsDisks() (needs, asked bool) {
	asked = slices.ContainsFunc(kinds, func(k kind) bool { return k.disks && slices.Contains(o.Faults, k.name) })
	return asked || o.long() && len(o.LeaderFaults) == 0, asked
}

// Report is what a run did and found.
type Report struct {
	Rounds, Commands, Refused, Doubtful, Faults, Requests, Traces int
	// Concurrent counts the commands that were checked for linearizability.
	Concurrent int
	// Repairs counts the timed repairs of the mesh, and Packets those that its captures have read.
	Repairs, Packets int
	// Looks counts how often the observer has looked at a service.
	Looks int
	// Records counts those that rounds of data have written and checked.
	Records int
	// Problems are promises that were not kept, each with where and how.
	Problems []string
}

func (r Report) String() string {
	mesh := ""
	if r.Packets > 0 {
		mesh = fmt.Sprintf("%d repairs, %d packets, ", r.Repairs, r.Packets)
	}
	if r.Looks > 0 {
		mesh += fmt.Sprintf("%d looks, ", r.Looks)
	}
	if r.Records > 0 {
		mesh += fmt.Sprintf("%d records, ", r.Records)
	}
	return fmt.Sprintf("%d rounds, %d commands (%d refused, %d left open), %d faults, "+
		"%d concurrent commands, %s%d requests and %d traces checked: %d problems",
		r.Rounds, r.Commands, r.Refused, r.Doubtful, r.Faults, r.Concurrent, mesh, r.Requests, r.Traces, len(r.Problems))
}

// world is a run.
type world struct {
	o   Options
	lab *lab.Lab
	Report
	count  sync.Mutex // over the report, of commands that are given at once
	rng    *rand.Rand
	model  model
	faults []*fault // that last now
	target string   // the node that the next fault hits; "": any
	logs   map[string]int64
	disks  []string // mounted, to be filled
	// storeless are managers that lost their store, and may not vote yet.
	storeless map[string]bool
	disasters map[string]bool // that were
	began     time.Time
	// caughtUp is a manager that has carried out all that was told before this quiet
	// point; "": none is known yet. marks are the labels that were set to find out.
	caughtUp string
	marks    int
	seen     lists // by the last look for a quiet point

	routeCA *x509.CertPool // nil: not read yet

	lanAddrs map[string]string // of the slots on the LAN

	captures map[string]*capture // by namespace

	deploys *deploys       // the round, if it is one of deploys
	met     map[string]int // how many such rounds each fault has had
}

// Run does it. The error is for what kept it from being done, like a lab that does
// not come up; what is wrong with Shoal is in the report.
func Run(ctx context.Context, o Options) (_ Report, err error) {
	if o.Nodes == 0 {
		o.Nodes = 5
	}
	if o.Out == nil {
		o.Out = io.Discard
	}
	for _, name := range o.LeaderFaults {
		if !slices.Contains(leaderKinds, name) {
			return Report{}, fmt.Errorf("fault %q can't be aimed at the leader: use %s",
				name, strings.Join(leaderKinds, ", "))
		}
	}
	for _, k := range kinds {
		if slices.Contains(o.Faults, k.name) && !k.labs.has(o.Mesh) {
			return Report{}, fmt.Errorf("fault %q is only for labs %s: leave it out, or use such a lab", k.name, k.labs)
		}
	}
	if o.Data && o.Deploys {
		return Report{}, errors.New("a round is one of data or one of deploys: ask for one kind")
	}
	names, left := Kinds()
	for _, name := range o.Faults {
		if !slices.Contains(names, name) && left[name] == "" {
			return Report{}, fmt.Errorf("no such fault: %q: use %s", name, strings.Join(names, ", "))
		}
		ofDeploys := name == lateBoot || slices.Contains(userFaults, name)
		if ofDeploys && (o.Data || !o.long()) {
			return Report{}, fmt.Errorf("fault %q needs rounds of deploys: ask for these, or run for %s or more", name, disasterAfter)
		}
	}
	w := &world{o: o, captures: map[string]*capture{}, logs: map[string]int64{}, storeless: map[string]bool{}, disasters: map[string]bool{}, began: time.Now(),
		met: map[string]int{}}
	w.say("seed %d, %s, %d nodes", o.Seed, o.Duration, o.Nodes)
	if err := w.up(ctx); err != nil {
		return w.Report, err
	}
	defer func() {
		if o.Keep && len(w.Problems) > 0 {
			w.say("the lab stays: shoal lab exec --name %s node1 -- shoal doctor; shoal lab down --name %s", o.Name, o.Name)
			return
		}
		w.unmount()
		dctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
		defer cancel()
		if derr := w.lab.Down(dctx); derr != nil {
			w.problem("lab down: %v", derr)
		}
		w.checkNothingLeft()
	}()
	stopCaptures, err := w.startCaptures(ctx)
	if err != nil {
		return w.Report, err
	}
	defer stopCaptures()
	if err := w.loadImage(ctx); err != nil {
		return w.Report, fmt.Errorf("load the image: %w", err)
	}
	if err := w.openDoor(ctx); err != nil {
		return w.Report, err
	}
	stop, err := w.serveOutside(ctx)
	if err != nil {
		return w.Report, err
	}
	defer stop()
	end := time.Now().Add(o.Duration)
	for r := 1; (o.Rounds == 0 || r <= o.Rounds) && time.Now().Before(end) && ctx.Err() == nil; r++ {
		w.Rounds = r
		// Of each round by itself: how the one before ended does not change it.
		w.rng = rand.New(rand.NewPCG(o.Seed, uint64(r)))
		w.say("round %d", r)
		switch mixed := o.long() && len(o.LeaderFaults) == 0 && !o.Deploys; {
		case o.Data, mixed && r%4 == 3 && w.lab.Containerd != 0:
			w.dataRound(ctx)
		case o.Deploys, mixed && r%2 == 0:
			w.deployRound(ctx)
		default:
			w.round(ctx)
		}
		if len(w.Problems) == 0 && ctx.Err() == nil && len(o.LeaderFaults) == 0 {
			w.disaster(ctx)
		}
		if w.checkCaptures(); len(w.Problems) > 0 {
			w.explain(ctx)
			break // what follows from it would hide it
		}
	}
	if len(w.Problems) == 0 && ctx.Err() == nil {
		w.say("removing everything")
		w.checkRemoval(ctx)
		if w.checkCaptures(); len(w.Problems) > 0 {
			w.explain(ctx)
		}
	}
	return w.Report, ctx.Err()
}

func (w *world) say(format string, args ...any) {
	fmt.Fprintf(w.o.Out, "%6.1f  %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
}

func (w *world) problem(format string, args ...any) {
	p := fmt.Sprintf(format, args...)
	w.count.Lock()
	w.Problems = append(w.Problems, p)
	w.count.Unlock()
	w.say("PROBLEM: %s", p)
}

// up makes the lab, each node's data on a small disk of its own that can be filled.
func (w *world) up(ctx context.Context) error {
	dir := "/run/shoal-lab-" + w.o.Name
	var ownDisks int64
	if needs, asked := w.o.needsDisks(); needs {
		switch err := lab.CanHaveDisks(); {
		case err == nil:
			ownDisks = 2 * diskBytes // ext4 takes its share
		case asked:
			return err
		default:
			w.say("left out: the faults that need the lab's disks: %v", err)
		}
	}
	for i := 0; i < w.o.Nodes && ownDisks == 0; i++ {
		d := filepath.Join(dir, "node"+strconv.Itoa(i+1), "data")
		if err := os.MkdirAll(d, 0o755); err != nil {
			return err
		}
		if err := mountDisk(d); err != nil {
			w.unmount()
			return err
		}
		w.disks = append(w.disks, d)
	}
	uctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	l, err := lab.Up(uctx, lab.Options{Name: w.o.Name, Dir: dir, Nodes: w.o.Nodes, Managers: 3, Binary: filepath.Join(w.o.Bin, "shoal"), DataPath: w.o.DataPath,
		Containers: len(w.o.LeaderFaults) == 0, Mesh: w.o.Mesh, Sites: w.o.sites(), Cards: lab.CardsVirtio, Public: w.o.Mesh,
		DiskBytes: ownDisks, Unencrypted: w.o.startsPlain()})
	if err != nil {
		w.unmount()
		_ = os.RemoveAll(dir)
		return fmt.Errorf("lab up: %w", err)
	}
	w.lab = l
	w.model = newModel(w.o.Nodes)
	w.model.encryptsAll = !w.o.Mesh && !w.o.startsPlain()
	w.model.encrypts = w.model.encryptsAll
	w.saySites()
	return nil
}

// scaled stretches a wait by how busy the machine is: a promise of two seconds is
// one of twenty where ten programs want each processor.
func scaled(d time.Duration) time.Duration {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return d
	}
	load, err := strconv.ParseFloat(strings.Fields(string(b))[0], 64)
	if err != nil {
		return d
	}
	return time.Duration(float64(d) * min(max(1, load/float64(runtime.NumCPU())), 6))
}

// Bounds of a round. The settled time is how long after the last command and fault
// the oracle is asked: longer than a dead node needs to be noticed (3 s) and its
// tasks to be made anew.
//
// Where no majority of the managers is left each command takes its time to be
// refused: the steps have a bound, too.
const (
	stepsTime = 40 * time.Second
	settled   = 12 * time.Second
	quietTime = 90 * time.Second
	// lastFaultTime is how long the concurrent clients go on after the last step, and after the healing.
	lastFaultTime = 2 * time.Second
)

func (w *world) round(ctx context.Context) {
	short := len(w.o.LeaderFaults) > 0
	if w.caughtUp == "" && !short { // a quiet point makes the clients, which the oracle and some faults need
		w.awaitQuiet(ctx)
	}
	clients, err := w.startWorkload(ctx)
	if err != nil {
		w.problem("start the concurrent clients: %v", err)
		return
	}
	if short {
		w.hitLeaders(ctx, clients)
	} else {
		w.randomSteps(ctx, clients)
	}
	if clients.Stop(); ctx.Err() != nil {
		return
	}
	w.checkQuiet(ctx)
	if w.checkHistory(ctx, clients); short || len(w.Problems) > 0 || ctx.Err() != nil {
		return
	}
	if w.o.Mesh {
		if err := w.checkRepairs(ctx); err != nil && ctx.Err() == nil {
			w.problem("repairs of the mesh: %v", err)
			return
		}
		if w.awaitQuiet(ctx); len(w.Problems) > 0 || ctx.Err() != nil {
			return
		}
	}
	if err := w.checkObstacle(ctx); err != nil && ctx.Err() == nil {
		w.problem("obstacle: %v", err)
	}
	if len(w.Problems) == 0 {
		w.awaitQuiet(ctx)
	}
}

// randomSteps gives commands and faults, checks the cluster while the faults last, and heals them.
func (w *world) randomSteps(ctx context.Context, clients *workload.Workload) {
	steps := 6 + w.rng.IntN(6)
	start := time.Now()
	for range steps {
		if ctx.Err() != nil {
			return
		}
		if time.Since(start) > stepsTime {
			break
		}
		switch {
		case len(w.faults) < 2 && w.rng.IntN(3) == 0:
			w.injectOne(ctx)
		case len(w.faults) > 0 && w.rng.IntN(8) == 0:
			w.heal(ctx, w.faults[w.rng.IntN(len(w.faults))])
		default:
			w.command(ctx)
		}
		sleep.For(ctx, time.Duration(w.rng.IntN(1500))*time.Millisecond)
	}
	if len(w.faults) == 0 {
		w.injectOne(ctx)
	}
	sleep.For(ctx, lastFaultTime)
	resume := clients.Pause() // the agents must become calm
	if len(w.faults) > 0 && w.rng.IntN(2) == 0 {
		w.askOracle(ctx)
	}
	if len(w.faults) > 0 {
		w.checkCalm(ctx)
	}
	resume()
	for len(w.faults) > 0 && ctx.Err() == nil {
		w.heal(ctx, w.faults[0])
	}
	sleep.For(ctx, lastFaultTime)
}

// explain shows how things are where something was found.
func (w *world) explain(ctx context.Context) {
	for _, c := range [][]string{{"node", "ls", "-o", "wide"}, {"net", "ls"}, {"svc", "ls"}, {"ps", "-a", "--no-trunc"}} {
		for _, n := range w.lab.NodeList {
			if out, err := w.lab.Run(ctx, n.Name, append([]string{w.lab.Binary}, c...)...); err == nil {
				w.say("%s: shoal %s\n%s", n.Name, strings.Join(c, " "), out)
				break
			}
		}
	}
	for _, n := range w.lab.NodeList {
		out, _ := w.lab.Run(ctx, n.Name, w.lab.Binary, "doctor")
		w.say("%s: shoal doctor\n%s", n.Name, out)
		if b, err := os.ReadFile(filepath.Join(n.Dir, "agent.log")); err == nil {
			w.say("%s: end of agent.log\n%s", n.Name, b[max(0, len(b)-5000):])
		}
	}
}
