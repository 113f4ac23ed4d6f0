package play

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"go.yaml.in/yaml/v3"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/integration/internal/days/plan"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// errand is a command as the observer sees it: what its words ask for, and when and how it has ended.
type errand struct {
	plan.Step
	action string
	wishes map[string]wish // by service
	began  time.Time
	had    map[string]string // the one release that each service ran then, if it ran only one
	judged bool

	done chan struct{} // closed when the fields below are set

	ended       time.Time
	result      world.Result
	interrupted bool
}

// wish is what a command asks for one service.
type wish struct {
	release  string // empty: it names none
	replaces bool   // it may change the version
	replicas int    // negative: it names no number
	remove   bool
}

// newErrand reads the step's command. It drops the claims about the services that the command names.
func (t *turn) newErrand() *errand {
	e := &errand{Step: t.Step, action: t.action, wishes: map[string]wish{}, had: map[string]string{}, done: make(chan struct{})}
	for _, arg := range t.args {
		switch name, count, _ := strings.Cut(arg, "="); t.action {
		case "svc scale":
			replicas, _ := strconv.Atoi(count)
			e.wishes[name] = wish{replicas: replicas}
		case "svc rm":
			e.wishes[name] = wish{remove: true}
		case "svc update", "svc rollback", "svc promote":
			e.wishes[name] = wish{release: t.Flag("env-add=RELEASE"), replaces: true, replicas: -1}
		}
	}
	if t.action == "stack rm" || t.action == "stack deploy" {
		t.readStack(e)
	}
	programs := t.witness.read().programs
	for name := range e.wishes {
		if all := releasesOf(programs, name); len(all) == 1 {
			e.had[name] = all[0]
		}
		delete(t.claims, name)
	}
	t.tellAsks(e)
	e.began = time.Now()
	return e
}

// readStack adds the wishes of a command for a stack.
func (t *turn) readStack(e *errand) {
	stack := t.args[len(t.args)-1]
	for name, v := range t.before.services {
		if inStack(v, stack) && (t.action == "stack rm" || t.Has("--prune")) {
			e.wishes[name] = wish{remove: true}
		}
	}
	var file stackFile
	if text, err := os.ReadFile(filepath.Join(t.world.Dir, t.args[0])); err == nil && yaml.Unmarshal(text, &file) == nil {
		for short, s := range file.Services {
			e.wishes[stack+"_"+short] = wish{release: s.Environment["RELEASE"], replaces: true, replicas: s.Deploy.Replicas}
		}
	}
}

func (e *errand) end(r world.Result, interrupted bool) {
	e.ended, e.result, e.interrupted = time.Now(), r, interrupted
	close(e.done)
}

func (e *errand) hasEnded() bool {
	select {
	case <-e.done:
		return true
	default:
		return false
	}
}

// promises reports whether the command has said that all was done.
func (e *errand) promises() bool {
	return e.result.Code == 0 && !e.Detached() && !strings.Contains(e.result.Stderr, "warning:")
}

// denies reports whether the command has said that nothing was changed.
func (e *errand) denies() bool { return e.hasEnded() && e.result.Change() == "none" }

// beside returns what other commands asked for a service while this one ran, or since then.
func (e *errand) beside(all []*errand, service string) (wishes []wish) {
	for _, o := range all {
		if w, names := o.wishes[service]; names && o != e && !o.denies() && (!o.hasEnded() || o.ended.After(e.began)) {
			wishes = append(wishes, w)
		}
	}
	return wishes
}

// begin starts the command of a spell's step. Like a user, it presses Ctrl-C when a replica waits for a node.
func (t *turn) begin(ctx context.Context) *errand {
	e, desk := t.newErrand(), t.desk()
	if life, err := time.ParseDuration(t.Flag("env-add=LIFE")); err == nil {
		t.witness.edit(func(truth *truth) { truth.doomed[t.Flag("env-add=RELEASE")] = life })
	}
	t.commands.Go(func() {
		waiting, interrupt := context.WithCancel(ctx)
		defer context.AfterFunc(t.day, interrupt)()
		var wg sync.WaitGroup
		interrupted := false
		wg.Go(func() {
			for last := ""; sleep.For(waiting, 5*time.Second); {
				now := e.waitingTasks(waiting, desk)
				if now != "" && now == last {
					interrupted = true
					interrupt()
				}
				last = now
			}
		})
		r := t.world.Run(waiting, world.Command{Args: e.Words, Node: desk, User: e.User, JSONErrors: true})
		interrupt()
		wg.Wait()
		e.end(r, interrupted)
	})
	return e
}

// restarts matches the note of a task that waits for its restart delay.
var restarts = regexp.MustCompile(`restart \d+ in `)

// waitingTasks lists the tasks that the command may wait for, and that wait for a node with a reason.
func (e *errand) waitingTasks(ctx context.Context, desk *world.Node) string {
	tasks, _ := desk.API.Tasks(ctx, &shoalv1.ListTasksRequest{}) // without an answer, the user sees no reason to give up
	var ids []string
	for _, task := range tasks {
		service, _, _ := strings.Cut(task.Name, ".")
		// A replica with data can't leave a node whose disk has failed.
		bound := plan.Value(task.Spec.GetEnv(), "VOLUME") != "" && strings.Contains(task.Status.Message, "waits for its node")
		pending := task.Status.State == spec.TaskPending.String() && task.Status.Message != "" && !restarts.MatchString(task.Status.Message)
		if _, names := e.wishes[service]; (names || e.action == "node update") && (pending || bound) {
			ids = append(ids, task.Id)
		}
	}
	slices.Sort(ids)
	return strings.Join(ids, " ")
}
