package problems

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

const (
	// usualStart is how long a replica may be on its way before the page calls that a problem.
	usualStart = 20 * time.Second
	// A replica is in a crash loop if it failed loopFailures times in loopTime.
	loopFailures = 3
	loopTime     = 5 * time.Minute
	// rolledBackTime is how long the page shows that an update was rolled back automatically.
	rolledBackTime = 10 * time.Minute
)

// diagnosis finds out what is wrong with one service.
type diagnosis struct {
	*shoalv1.Service
	name  string
	tasks []*shoalv1.Task // the newest first
	nodes client.Names
	now   time.Time
}

// OfService returns the most telling of a service's problems; nil: it has none.
func OfService(s *shoalv1.Service, tasks []*shoalv1.Task, nodes client.Names, now time.Time) *Problem {
	d := diagnosis{s, s.GetSpec().GetName(), slices.Clone(tasks), nodes, now}
	slices.SortFunc(d.tasks, func(a, b *shoalv1.Task) int {
		return cmp.Or(cmp.Compare(b.CreatedMs, a.CreatedMs), cmp.Compare(a.Id, b.Id))
	})
	for _, find := range []func() *Problem{d.waitingForData, d.pausedUpdate, d.unplaced, d.scheduled, d.failing, d.lost, d.misbound, d.notReady, d.backendDown, d.nodeFault, d.rolledBack} {
		p := find()
		if p == nil {
			continue
		}
		p.Level, p.Service, p.rank = cmp.Or(p.Level, LevelWarn), s.Id, rankService
		if strings.Contains(p.Hint, d.seeLogs()) {
			p.HintAtLogs = strings.Replace(p.Hint, d.seeLogs(), "find the cause in the logs below", 1)
		}
		if client.Short(s) {
			p.Text = fmt.Sprintf("%d of %d running. %s", s.Running, client.Desired(s), p.Text)
			if s.Running == 0 {
				p.Level = LevelError
			}
		}
		return p
	}
	return nil
}

func (d diagnosis) age(ms int64) time.Duration { return d.now.Sub(time.UnixMilli(ms)) }

// newest returns the newest task that matches; nil: none does.
func (d diagnosis) newest(match func(*shoalv1.Task) bool) *shoalv1.Task {
	if i := slices.IndexFunc(d.tasks, match); i >= 0 {
		return d.tasks[i]
	}
	return nil
}

// about says where a task is, and what it reports.
func (d diagnosis) about(t *shoalv1.Task) string {
	return prose.Short(d.where(t) + ": " + cmp.Or(client.Reason(t), t.GetStatus().GetState()))
}

// where names a task and its node.
func (d diagnosis) where(t *shoalv1.Task) string {
	where := ReplicaName(t, d.nodes)
	if where == ShortName(t) {
		where += " on " + cmp.Or(d.nodes.Of(t.Node), "no node")
	}
	return where
}

func (d diagnosis) seeLogs() string { return "see its output with 'shoal svc logs " + d.name + "'" }

func (d diagnosis) pausedUpdate() *Problem {
	p := &Problem{Level: LevelError, Kind: KindUpdate}
	switch d.GetUpdateStatus().GetState() {
	case spec.UpdatePaused:
		p.Title, p.Hint = "The update of "+d.name+" failed", "go back with "+advice.RollBack.For(d.name)
	case spec.RollbackPaused:
		p.Title, p.Hint = "The rollback of "+d.name+" failed", d.seeLogs()+", and correct it with 'shoal svc update'"
	default:
		return nil
	}
	p.Text = prose.Sentence(d.UpdateStatus.Message)
	if t := d.newest(crashed); t != nil && t.Revision == d.Revision {
		p.Text = fmt.Sprintf("It is paused, with %s left to replace. %s", prose.Many(int(d.Stale), "replica", "replicas"), d.about(t))
		p.Ended = t
	}
	return p
}

func (d diagnosis) unplaced() *Problem {
	t := d.newest(func(t *shoalv1.Task) bool {
		_, _, unplaced := client.Unplaced(t)
		pausing := t.NotBeforeMs > t.GetStatus().GetAtMs() // before a restart
		fetching := causeof.Task(t).Code == cause.Progress
		return Wanted(t) && (unplaced || inState(t, spec.TaskPending) && t.GetStatus().GetMessage() != "" && !pausing && !fetching &&
			(causeof.Task(t).Code == cause.NoNode || t.Attempt == 0 && d.age(t.CreatedMs) > usualStart))
	})
	if t == nil {
		return nil
	}
	why, choices, ok := client.Unplaced(t)
	if !ok && client.WaitsForOthers(t) {
		return &Problem{Title: "Service " + d.name + " waits to start a replica", Text: prose.Sentence(why), Hint: client.WaitHint(d.name),
			Kind: KindUnderway}
	}
	if !ok {
		choices = "see what the service needs with 'shoal svc inspect --pretty " + d.name + "'"
	}
	return &Problem{Title: "Service " + d.name + " has no node to run on", Text: prose.Sentence(why), Hint: choices, Kind: KindPlace}
}

// scheduled reports a job with a schedule whose last run has failed, or holds the next one up.
func (d diagnosis) scheduled() *Problem {
	text, hint := client.JobProblem(d.Service, d.tasks)
	if d.GetRuns() == nil || text == "" {
		return nil
	}
	title := "Job " + d.name + " failed"
	if d.GetOverrunMs() != 0 {
		title = "Job " + d.name + " is overdue"
	}
	return &Problem{Title: title, Text: prose.Sentence(text), Hint: hint, Kind: KindJob}
}

// failing reports replicas that ended and haven't recovered. A crash loop stays a problem during
// the moments in which its replica runs.
func (d diagnosis) failing() *Problem {
	job := spec.ServiceSpec{Mode: d.GetSpec().GetMode()}.Job()
	ended := func(t *shoalv1.Task) bool {
		rebooted := causeof.Task(t).Code == cause.NodeRestarted // that is no fault of its program
		quit := !job && inState(t, spec.TaskComplete) && t.GetDesired() == spec.DesiredRunning
		failed := crashed(t) || quit
		return t.GetRevision() == d.GetRevision() && !rebooted && failed
	}
	failures, alive, recovered := map[Place]int{}, map[Place]bool{}, map[Place]bool{}
	for _, t := range d.tasks {
		at := PlaceOf(t)
		if ended(t) && d.age(t.Status.AtMs) < loopTime {
			failures[at]++
		}
		alive[at] = alive[at] || Wanted(t)
		recovered[at] = recovered[at] || inState(t, spec.TaskRunning) && t.Revision == d.Revision || job && inState(t, spec.TaskComplete)
	}
	lacking := client.Short(d.Service) || job && d.Completed < d.ToComplete
	t := d.newest(func(t *shoalv1.Task) bool {
		at := PlaceOf(t)
		return ended(t) && (alive[at] && failures[at] >= loopFailures || lacking && !recovered[at] && (!alive[at] || failures[at] > 0 || t.Attempt > 0))
	})
	if t == nil {
		return nil
	}
	p := &Problem{Title: "Service " + d.name, Text: d.about(t), Hint: d.seeLogs(), Ended: t}
	again := failures[PlaceOf(t)] > 1 || t.Attempt > 0
	if again {
		p.Level = LevelError
	}
	if job {
		p.Kind = KindJob
	}
	switch why := causeof.Task(t).Code; {
	case why == cause.Unhealthy:
		p.Title += " fails its health check"
	case t.GetSpec().GetContainer().GetImage() != "" && why == cause.NoImage:
		p.Title += " can't get its image"
		p.Hint = "check the registry, or set another image with " + advice.SetImage.For(d.name)
	case inState(t, spec.TaskRejected) || why == cause.CantStart:
		p.Title += " can't start"
		p.Hint = "check its program and settings with 'shoal svc inspect --pretty " + d.name + "'"
	case why == cause.OutOfMemory:
		p.Title += " runs out of memory"
		p.Hint = "give it more with " + advice.RaiseMemory.For(d.name)
	case job:
		p.Title = "Job " + d.name + " failed"
	case !crashed(t):
		p.Title += " exits instead of running"
	case again:
		p.Title += " keeps crashing"
	default:
		p.Title += " crashed"
	}
	return p
}

// lost reports a replica that ended with its node, and that its restart policy doesn't replace.
func (d diagnosis) lost() *Problem {
	for _, p := range client.ServiceProblems([]*shoalv1.Service{d.Service}, d.tasks) {
		replaced := func(t *shoalv1.Task) bool { return Wanted(t) && PlaceOf(t) == PlaceOf(p.Task) }
		if inState(p.Task, spec.TaskLost) && d.newest(replaced) == nil {
			return &Problem{Title: "Service " + d.name + " has lost a replica", Text: d.about(p.Task), Hint: p.Hint, Kind: KindPlace}
		}
	}
	return nil
}

// notReady reports replicas that exist, but take no connections.
func (d diagnosis) notReady() *Problem {
	for _, t := range d.tasks {
		st := t.GetStatus()
		what, hint, kind := "", d.seeLogs(), KindOther
		switch {
		case !Wanted(t):
		case st.GetHealth() == spec.HealthUnhealthy:
			what = "fails its health check"
		case st.GetPaused():
			what, hint = "has a paused replica", "replace it with "+advice.ReplaceReplicas.For(d.name)
		case Deaf(t):
			what = "has stopped listening"
		case inState(t, spec.TaskRunning) || d.age(max(t.CreatedMs, t.NotBeforeMs)) < usualStart:
		case st.GetHealth() != "":
			what, kind = "hasn't passed its health check", KindUnderway
		default:
			what, kind = "is slow to start", KindUnderway
		}
		if what != "" {
			return &Problem{Title: "Service " + d.name + " " + what, Text: d.about(t), Hint: hint, Kind: kind}
		}
	}
	return nil
}

func (d diagnosis) nodeFault() *Problem {
	if len(d.Faults) == 0 {
		return nil
	}
	var on []string
	for _, f := range d.Faults {
		on = append(on, f.Node)
	}
	return &Problem{Title: "Service " + d.name + " isn't fully set up on " + spec.Few(slices.Compact(on)), Text: prose.Sentence(d.Faults[0].Message),
		Hint: "see 'shoal svc inspect --pretty " + d.name + "'"}
}

// rolledBack reports a rollback that began when a new replica failed.
func (d diagnosis) rolledBack() *Problem {
	u := d.GetUpdateStatus()
	if !strings.HasPrefix(u.GetState(), "rollback") || d.age(u.StartedAtMs) > rolledBackTime || d.PreviousSpec != nil {
		return nil // a rollback by hand keeps the spec that it replaced
	}
	p := &Problem{Title: "The update of " + d.name + " failed and was rolled back", Hint: d.seeLogs(), Kind: KindUpdate}
	if why := client.LastFailure(u); why != "" {
		p.Text = prose.Sentence(why)
	}
	if t := d.newest(crashed); t != nil {
		p.Text, p.Ended = d.about(t), t
	}
	return p
}
