package play

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/testkit/app"
)

// resolve replaces what stands for nodes and directories. It returns false if there is no such node, or if the step
// would take the managers' majority for longer than it lasts.
func (p *Player) resolve(s plan.Step) (plan.Step, bool) {
	s.Words = slices.Clone(s.Words)
	for i, word := range s.Words {
		if flag, ref, ok := strings.Cut(word, "@"); ok {
			ref, further, _ := strings.Cut(ref, "+")
			at := slices.IndexFunc(p.world.Nodes, func(n *world.Node) bool { return p.now.has(n.Name, ref) })
			if at < 0 {
				return s, false
			}
			offset, _ := strconv.Atoi(further)
			word = flag + p.world.Nodes[(at+offset)%Nodes].Name
		}
		s.Words[i] = lanAddress.ReplaceAllStringFunc(strings.ReplaceAll(word, plan.WitnessDir, p.witnessDir()), func(text string) string {
			host, _ := strconv.Atoi(strings.TrimPrefix(text, plan.LAN))
			return p.world.OnLAN(byte(host)).String()
		})
	}
	if i := slices.Index(s.Words, "--reserve-cpu="+plan.Room); i >= 0 {
		node := strings.TrimPrefix(s.Flag("constraint"), "node.name==")
		s.Words[i] = fmt.Sprintf("--reserve-cpu=%.3f", float64(p.now.room(node))/1e9)
	}
	switch action, args := s.Action(); {
	case action == "poweroff", action == "restart-agent", action == "node demote" && args[0] != p.off:
		return s, p.off == "" && p.worker == ""
	case action == "boot": // a task can have the address of a machine that has left the cluster
		return s, len(args) == 0 || p.world.Node(args[0]) == nil || !p.now.givenOut(p.world.Node(args[0]).Addr)
	}
	return s, true
}

var lanAddress = regexp.MustCompile(regexp.QuoteMeta(plan.LAN) + `\d+`)

// has reports whether "@ref" can stand for a node.
func (s *state) has(node, ref string) bool {
	switch n := s.nodes[node]; ref {
	case "down":
		return node == s.off
	case "leader":
		return n.GetLeader()
	case "worker":
		return node != s.off && n.GetRole() == "worker"
	case plan.Address:
		return slices.Contains(s.holders[ref], node)
	case "inactive":
		return n != nil && n.Availability != "active"
	}
	return s.data[ref].node == node ||
		slices.ContainsFunc(s.programs, func(p program) bool { return p.node == node && p.service+"."+p.slot == ref })
}

// command runs the step's command. Like a user, it presses Ctrl-C when the command waits for what can't happen.
func (t *turn) command(ctx context.Context) {
	switch {
	case t.action == "volume import":
		t.beginImport()
	case t.action == "node demote" && t.args[0] != t.off:
		t.worker = t.args[0]
	}
	if !t.onlyData {
		t.planned = t.dryRun(ctx)
	}
	waiting, interrupt := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for last := ""; !t.Detached() && sleep.For(waiting, 1500*time.Millisecond); {
			s, err := t.look(waiting)
			if err != nil {
				continue
			}
			if t.interrupted = s.String() == last && t.blocked(s); t.interrupted {
				interrupt()
			}
			last = s.String()
		}
	})
	t.result = t.world.Run(waiting, world.Command{Args: t.Words, Node: t.desk(), User: t.User, LoseAnswer: t.LoseAnswer, JSONErrors: true})
	interrupt()
	wg.Wait()
	t.remember(ctx)
}

// blocked reports whether the step concerns a service that can't get all of its replicas, or keys that a node which is
// off would have to take.
func (t *turn) blocked(s *state) bool {
	if s.absent() && (t.action == "net rotate-keys" || len(s.encrypting()) > 0 && t.encrypts()) {
		return true
	}
	forAll := slices.Contains([]string{"node update", "volume move", "secret update"}, t.action)
	for name, v := range s.services {
		concerned := forAll || t.names(name)
		if concerned && (len(v.pending()) > 0 || s.hopeless(v)) {
			return true
		}
	}
	return false
}

// remember notes what later steps are judged by.
func (t *turn) remember(ctx context.Context) {
	name, build := "", ""
	switch t.action {
	case "image load":
		build = t.Flag("input")
		team, _, _ := strings.Cut(build, "-")
		name = plan.Image(team)
	case "image tag":
		name, build = t.args[1], t.tags[t.args[0]]
	case "image prune":
		clear(t.tags) // a name may be left only on a node that has an older build
	case "volume import":
		t.endImport()
	case "address move":
		t.holders, _ = t.holdersOf(t.before.addresses[t.args[0]])
	case "node promote":
		if t.result.Code == 0 {
			t.worker = ""
		}
	case "cluster update":
		if t.Has("--autolock=true") {
			t.keys = append(t.keys, t.world.Run(ctx, world.Command{Node: t.desk(), Args: []string{"shoal", "unlock-key", "-q"}}).Stdout)
		}
	case "user update":
		if t.result.Code == 0 {
			t.grants[t.args[0]+" "+t.Flag("grant-add")] = true
			delete(t.grants, t.args[0]+" "+t.Flag("grant-rm"))
			if limit := t.Flag("quota=replicas"); limit != "" || t.Has("--quota-rm=replicas") {
				t.quotas[t.args[0]], _ = strconv.Atoi(limit)
			}
		}
	}
	if name != "" && !t.trespasses() {
		if t.tags[name] = build; t.result.Code != 0 { // it may have reached some nodes
			delete(t.tags, name)
		}
	}
}

func (t *turn) fault(ctx context.Context) error {
	if len(t.args) == 0 {
		return errors.New("a fault needs a replica or a node")
	}
	if o := app.Order(t.action); o == app.Crash || o == app.Sicken {
		t.witness.edit(func(truth *truth) {
			for i, p := range truth.programs {
				if p.healthy && p.service+"."+p.slot == t.args[0] {
					truth.programs[i].healthy = false
					order(p.conn, o)
				}
			}
		})
		return nil
	}
	if t.action == "start-server" || t.action == "stop-server" {
		port, err := strconv.ParseUint(t.args[0], 10, 16)
		if t.servers[uint16(port)] = t.action == "start-server"; err != nil {
			return err
		}
		return t.world.Serve(uint16(port), t.servers[uint16(port)])
	}
	switch n := t.world.Node(t.args[0]); {
	case n == nil:
		return errors.New("there is no such machine")
	case t.action == "poweroff":
		t.off = n.Name
		clear(t.tags) // the node may take the newest build along
		return n.PowerOff()
	case t.action == "powercut":
		return t.powerCut(ctx)
	case t.action == "restart-agent":
		return t.restartAgent(ctx, n)
	case t.action == "boot":
		return t.boot(ctx, n, !t.Has("without-disk"))
	}
	return errors.New("there is no such fault")
}

// restartAgent starts a node's next agent when another node leads.
func (t *turn) restartAgent(ctx context.Context, n *world.Node) error {
	if err := n.StopAgent(); err != nil {
		return err
	}
	other := where(t.world.Nodes, func(o *world.Node) bool { return o != n })[0]
	err := world.Await(ctx, func() error {
		_, _, err := other.API.Nodes(ctx)
		return err
	})
	if err := errors.Join(err, n.Start()); err != nil {
		return err
	}
	return t.unlock(ctx, n)
}

// boot switches a node on, and makes it a manager again if it was demoted or removed.
func (t *turn) boot(ctx context.Context, n *world.Node, disk bool) error {
	if _, err := os.Stat(n.Unmounted()); err == nil || !disk {
		for c := range t.before.copies {
			t.unplugged[c.volume] = t.unplugged[c.volume] || c.node == n.Name
		}
	}
	for volume, d := range t.before.data {
		if _, err := os.Stat(filepath.Join(n.Unmounted(), volume)); err == nil && disk && d.node == n.Name && t.before.copies[volumeCopy{volume, n.Name}] != nil {
			t.forsaken[volume] = true // the disk hides a restored copy with an older one, which Shoal can't notice
		}
	}
	desk := t.desk()
	t.off = ""
	if t.Has("reinstalled") {
		return t.reinstall(ctx, n, desk)
	}
	if err := n.Boot(disk); err != nil {
		return err
	}
	if err := t.unlock(ctx, n); err != nil {
		return err
	}
	return world.Await(ctx, func() error {
		switch was := t.before.nodes[n.Name]; {
		case was == nil: // it fails until the node has learned of its removal
			return t.world.Join(ctx, n, desk, true)
		case was.Role != "manager":
			return t.world.Run(ctx, world.Command{Node: desk, Args: []string{"shoal", "node", "promote", n.Name}}).Err()
		}
		return nil
	})
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndex(text, "\n")+1:]
}
