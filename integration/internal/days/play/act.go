package play

import (
	"context"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/internal/testkit/app"
)

// resolve replaces what stands for nodes and directories. It returns false if there is no such node, or if the step
// would take the managers' majority.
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
		s.Words[i] = strings.ReplaceAll(word, plan.WitnessDir, p.witnessDir())
	}
	return s, s.Words[0] != "poweroff" && s.Words[0] != "restart-agent" || p.off == ""
}

// has reports whether "@ref" can stand for a node.
func (s *state) has(node, ref string) bool {
	switch n := s.nodes[node]; ref {
	case "down":
		return node == s.off
	case "leader":
		return n.GetLeader()
	case "inactive":
		return n != nil && n.Availability != "active"
	}
	return s.data[ref].node == node ||
		slices.ContainsFunc(s.programs, func(p program) bool { return p.node == node && p.service+"."+p.slot == ref })
}

// command runs the step's command. Like a user, it presses Ctrl-C when the command waits for what can't happen.
func (t *turn) command(ctx context.Context) {
	ctx, interrupt := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for last := ""; !t.Detached() && sleep.For(ctx, 1500*time.Millisecond); {
			s, err := t.look(ctx)
			if err != nil {
				continue
			}
			if t.interrupted = s.String() == last && t.blocked(s); t.interrupted {
				interrupt()
			}
			last = s.String()
		}
	})
	t.result = t.world.Run(ctx, world.Command{Args: t.Words, Node: t.desk(), User: t.User, LoseAnswer: t.LoseAnswer})
	interrupt()
	wg.Wait()
	t.remember()
}

// blocked reports whether the step concerns a service that can't get all of its replicas.
func (t *turn) blocked(s *state) bool {
	for name, v := range s.services {
		if (t.names(name) || t.action == "node update" || t.action == "volume move") && (len(v.pending()) > 0 || s.hopeless(v)) {
			return true
		}
	}
	return false
}

// remember notes what later steps are judged by.
func (t *turn) remember() {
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
	switch n := t.world.Node(t.args[0]); {
	case n == nil:
		return errors.New("there is no such machine")
	case t.action == "poweroff":
		t.off = n.Name
		clear(t.tags) // the node may take the newest build along
		return n.PowerOff()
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
	return errors.Join(err, n.Start())
}

// boot switches a node on, and makes it a manager again if it was demoted or removed.
func (t *turn) boot(ctx context.Context, n *world.Node, disk bool) error {
	if _, err := os.Stat(n.Unmounted()); err == nil || !disk {
		for c := range t.before.copies {
			t.unplugged[c.volume] = t.unplugged[c.volume] || c.node == n.Name
		}
	}
	desk := t.desk()
	t.off = ""
	if err := n.Boot(disk); err != nil {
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
