// Package script runs scenarios: text files with commands, their expected output and their input files. The engine
// is testscript. docs/design/scenarios.md lists the verbs that this package adds.
package script

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/feature/routes/certpem/certpemtest"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
	"github.com/shoalnet/shoal/internal/testkit/webhook"
)

// scenario is the state of one running file.
type scenario struct {
	*testscript.TestScript
	ctx    context.Context
	t      testscript.T
	world  *world.World
	node   *world.Node // where root types
	typist string      // the user; empty: root
	marked time.Time
	begun  chan world.Result // of the command that runs in the background

	machines []*sim.Machine
	inbox    *webhook.Inbox
}

// verb is a command of a scenario. Only those with negated take the prefix "!".
type verb struct {
	usage   string // its arguments; those in brackets are optional
	run     func(s *scenario, args []string)
	negated func(s *scenario, neg bool, args []string)
}

var verbs = map[string]verb{
	"cluster":     {usage: "NODES [MANAGERS] [PROBE-FACTOR]", run: (*scenario).cluster},
	"unencrypted": {usage: "NODES [MANAGERS] [PROBE-FACTOR]", run: (*scenario).unencrypted},
	"on":          {usage: "NODE", run: (*scenario).on},
	"as":          {usage: "USER", run: (*scenario).as},
	"user":        {usage: "NAME [FLAG...]", run: (*scenario).user},
	"push":        {usage: "IMAGE BUILD [VOLUME...]", run: (*scenario).push},
	"archive":     {usage: "FILE IMAGE BUILD [VOLUME...]", run: (*scenario).archive},
	"certificate": {usage: "FILE HOST", run: (*scenario).certificate},
	"receiver":    {run: (*scenario).receiver},
	"capture":     {usage: "VARIABLE PATTERN", run: (*scenario).capture},
	"exits":       {usage: "STATUS COMMAND...", run: (*scenario).exits},
	"begin":       {usage: "COMMAND...", run: (*scenario).inBackground},
	"ends":        {usage: "STATUS", run: (*scenario).ends},
	"await":       {usage: "PATTERN COMMAND...", negated: (*scenario).await},
	"shoal":       {usage: "[ARGUMENT...]", negated: program("shoal")},
	"docker":      {usage: "[ARGUMENT...]", negated: program("docker")},
	"lose-answer": {usage: "COMMAND...", negated: (*scenario).loseAnswer},
	"crash":       {usage: "TASK", run: (*scenario).crash},
	"sicken":      {usage: "TASK", run: (*scenario).sicken},
	"poweroff":    {usage: "NODE", run: (*scenario).powerOff},
	"stop-agent":  {usage: "NODE", run: (*scenario).stopAgent},
	"boot":        {usage: "NODE [without-disk]", run: (*scenario).boot},
	"cut":         {usage: "NODE [NODE] [one-way|inbound] [port=NUMBER]", run: (*scenario).cut},
	"heal":        {run: (*scenario).heal},
	"disk":        {usage: "NODE stalled|full|read-only|sound", run: (*scenario).disk},
	"expire":      {usage: "SNAPSHOT NODE...", run: (*scenario).expire},
	"copy":        {usage: "NODE [other-address]", run: (*scenario).copy},
	"reinstall":   {usage: "NODE", run: (*scenario).reinstall},
	"wireguard":   {usage: "NODE...", run: (*scenario).wireGuard},
	"look":        {usage: "WHAT [ARGUMENT...]", negated: program("look")},
	"refuses":     {usage: "PATTERN COMMAND...", run: (*scenario).refuses},
	"follow":      {usage: "ADVICE [WORD=VALUE...]", run: (*scenario).follow},
	"mark":        {run: (*scenario).mark},
	"undisturbed": {run: (*scenario).undisturbed},
	"backends":    {usage: "SERVICE COUNT", run: (*scenario).backends},
}

// Params returns the settings with which testscript runs the scenarios of a directory.
func Params(ctx context.Context, dir string) testscript.Params {
	type key struct{}
	p := testscript.Params{
		Dir: dir, RequireUniqueNames: true, Cmds: map[string]func(*testscript.TestScript, bool, []string){},
		Setup: func(e *testscript.Env) error {
			e.Values[key{}] = &scenario{ctx: ctx, t: e.T()}
			return nil
		},
	}
	for name, v := range verbs {
		p.Cmds[name] = func(ts *testscript.TestScript, neg bool, args []string) {
			s := ts.Value(key{}).(*scenario)
			s.TestScript = ts
			most := len(strings.Fields(v.usage))
			switch {
			case len(args) < most-strings.Count(v.usage, "["), len(args) > most && !strings.Contains(v.usage, "..."),
				neg && v.negated == nil:
				s.Fatalf("usage: %s %s", name, v.usage)
			case (s.world == nil) != (name == "cluster" || name == "unencrypted"):
				s.Fatalf("a scenario starts with its only 'cluster' or 'unencrypted'")
			case v.negated != nil:
				v.negated(s, neg, args)
			default:
				v.run(s, args)
			}
		}
	}
	return p
}

func (s *scenario) number(text string) int {
	n, err := strconv.Atoi(text)
	s.Check(err)
	return n
}

func (s *scenario) pattern(text string) *regexp.Regexp {
	re, err := regexp.Compile("(?m)" + text)
	s.Check(err)
	return re
}

func (s *scenario) named(node string) *world.Node {
	n := s.world.Node(node)
	if n == nil {
		s.Fatalf("there is no machine %s", node)
	}
	return n
}

func (s *scenario) cluster(args []string)     { s.begin(args, world.Simulate) }
func (s *scenario) unencrypted(args []string) { s.begin(args, world.SimulateUnencrypted) }

func (s *scenario) begin(args []string, simulate func(context.Context, int, int, ...func(*sim.Machine)) (*world.World, error)) {
	// By default the probes are so slow that a busy process isn't taken for a dead node.
	args = append(args, []string{"1", "20"}[len(args)-1:]...)
	timers := gossip.Tuning{}.SlowProbes(s.number(args[2]))
	w, err := simulate(s.ctx, s.number(args[0]), s.number(args[1]), func(m *sim.Machine) {
		m.Gossip, m.Seed, s.machines = timers, s.Getenv("WORK"), append(s.machines, m)
	})
	s.Check(err)
	s.world = w
	s.Defer(func() {
		if s.t.(interface{ Failed() bool }).Failed() {
			var logs strings.Builder
			w.WriteLogs(&logs, 10)
			s.t.Log(logs.String())
		}
		if err := w.Close(); err != nil {
			s.t.Fatal(err)
		}
	})
	for _, n := range w.Nodes {
		s.Setenv(strings.ToUpper(n.Name), n.Addr.String())
	}
	s.Setenv("MACHINES", w.Dir)
	for build := 1; build <= 3; build++ {
		s.push([]string{fmt.Sprint("box:", build), fmt.Sprint(build)})
	}
	s.on([]string{"node1"})
}

func (s *scenario) on(args []string) {
	s.node = s.named(args[0])
	s.as([]string{""})
}

func (s *scenario) as(args []string) {
	s.typist = args[0]
	for name, value := range s.world.Env(s.node, args[0]) {
		s.Setenv(name, value)
	}
}

func (s *scenario) user(args []string) { s.Check(s.world.AddUser(s.ctx, s.node, args[0], args[1:]...)) }

func (s *scenario) push(args []string) {
	image, err := s.world.ImageWithVolumes(args[1], args[2:])
	s.Check(err)
	s.world.Registry.Push(args[0], image)
}

func (s *scenario) certificate(args []string) {
	s.Check(os.WriteFile(s.MkAbs(args[0]), []byte(certpemtest.File(certpemtest.Valid(args[1]))), 0o600))
}

func (s *scenario) archive(args []string) {
	s.Check(s.world.WriteImage(s.MkAbs(args[0]), args[1], args[2], args[3:]...))
}
