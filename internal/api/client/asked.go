package client

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// asked is what a command has made of a service. Other commands can change the service while the first one waits.
type asked struct {
	service *shoalv1.Service // as the command left it
	spec    *shoalv1.ServiceSpec
	// deploys is set if the command fails unless the tasks of spec run. A change of a label needs no certain version.
	deploys bool
	// onlyReplicas is set if the command has scaled or moved replicas, of whatever version.
	onlyReplicas bool
	revision     uint64 // of spec; 0: not seen yet
}

func askedOf(s *shoalv1.Service) asked {
	update := api.ToUpdateStatus(s.GetUpdateStatus())
	a := asked{service: s, spec: s.GetSpec()}
	a.deploys = update.Active() || update.Back() || s.GetPreviousSpec() == nil || !sameTask(s.GetPreviousSpec(), a.spec) ||
		s.GetPreviousSpec().GetForceUpdate() != a.spec.GetForceUpdate()
	return a
}

// sameTask reports whether two specs run the same, with whatever registry login.
func sameTask(a, b *shoalv1.ServiceSpec) bool {
	x := proto.CloneOf(a.GetTask())
	if c := x.GetContainer(); c != nil {
		c.RegistryAuth = b.GetTask().GetContainer().GetRegistryAuth()
	}
	return proto.Equal(x, b.GetTask())
}

// overtaken returns an error if a later change keeps the command's version from running.
func (a *asked) overtaken(s *shoalv1.Service) error {
	now := s.GetSpec()
	same := sameTask(a.spec, now) && now.GetForceUpdate() >= a.spec.GetForceUpdate()
	if same {
		a.revision = s.GetRevision()
	}
	var how string
	switch {
	case !a.deploys || s.GetVersion() <= a.service.GetVersion():
		return nil
	case !same && (a.revision == 0 || a.revision != s.GetRevision()),
		sameTask(a.service.GetPreviousSpec(), a.spec) && a.undone(now) != "":
		how = "was changed by another command in the meantime, or rolled back"
	case a.spec.GetReplicas() > 0 && now.GetReplicas() == 0:
		how = "was scaled to 0 in the meantime"
	default:
		return nil
	}
	return fmt.Errorf("service %s %s, so this version doesn't run: check it with 'shoal svc inspect %[1]s'", now.GetName(), how)
}

// undone returns the name of a setting that the command has changed, and that has its former value again.
func (a *asked) undone(now *shoalv1.ServiceSpec) string {
	if a.service.GetPreviousSpec() == nil || a.onlyReplicas {
		return ""
	}
	was, set, is := a.service.GetPreviousSpec().ProtoReflect(), a.spec.ProtoReflect(), now.ProtoReflect()
	fields := set.Descriptor().Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		if f.Name() != "replicas" && f.Name() != "docker" && !was.Get(f).Equal(set.Get(f)) && was.Get(f).Equal(is.Get(f)) {
			return string(f.Name())
		}
	}
	return ""
}

// keptByRollback reports whether a rollback leaves what the command has asked for.
func (a *asked) keptByRollback(s *shoalv1.Service) bool {
	return a.onlyReplicas && s.GetSpec().GetReplicas() == a.spec.GetReplicas()
}

// besidePausedUpdate reports whether the command has only scaled a service whose update was paused before, and no replica
// keeps failing. The update then stays as it is, and is no failure of the command.
func (a *asked) besidePausedUpdate(s *shoalv1.Service, tasks []*shoalv1.Task) bool {
	paused := api.ToUpdateStatus(a.service.GetUpdateStatus()).Paused() && api.ToUpdateStatus(s.GetUpdateStatus()).Paused()
	return a.onlyReplicas && paused && !slices.ContainsFunc(tasks, func(t *shoalv1.Task) bool {
		return t.GetDesired() == spec.DesiredRunning && t.GetAttempt() > 0 && t.GetStatus().GetState() != spec.TaskRunning.String()
	})
}

// warnings returns how a service that has settled differs from what the command has asked for.
func (a *asked) warnings(s *shoalv1.Service) (out []*shoalv1.NodeFault) {
	now, update := s.GetSpec(), s.GetUpdateStatus()
	warn := func(format string, args ...any) {
		out = append(out, &shoalv1.NodeFault{Node: now.GetName(), Message: fmt.Sprintf(format, args...)})
	}
	if a.onlyReplicas && now.GetReplicas() != a.spec.GetReplicas() {
		warn("another command has scaled it to %d in the meantime", now.GetReplicas())
	}
	if name := a.undone(now); name != "" {
		warn("another command has undone the change of its %s in the meantime", name)
	}
	switch before := a.service.GetUpdateStatus(); {
	case api.ToUpdateStatus(update).Paused() && a.onlyReplicas:
		warn("its update stays paused: continue it with %s, or roll it back", advice.ResumeUpdate.For(now.GetName()))
	case !api.ToUpdateStatus(before).Active():
	case update.GetState() == spec.RollbackCompleted && before.GetState() == spec.Updating:
		warn("its update was rolled back")
	case update.GetState() == spec.RollbackCompleted && proto.Equal(update.GetCause(), before.GetCause()): // no new failure
	case update.GetCause().GetCode() != "": // failures that the policy tolerates
		warn("%s", oneLine(update.GetMessage()))
	}
	return out
}

// standstill is how long an update may change nothing beyond the waits that its service asks for.
const standstill = 10 * time.Minute

// motion notices when the tasks of an update last changed.
type motion struct {
	version uint64
	tasks   int
	since   time.Time
}

// stands reports whether an update has stood still for so long that it no longer counts as being under way.
func (m *motion) stands(s *shoalv1.Service, tasks []*shoalv1.Task) bool {
	var version uint64
	copying := false // an image or a volume
	for _, t := range tasks {
		code := causeof.Task(t).Code
		version = max(version, t.GetVersion())
		copying = copying || t.GetStatus().GetState() == spec.TaskPreparing.String() ||
			t.GetNode() == "" && (code == cause.Progress || code == cause.WaitsForMove)
	}
	if copying || version != m.version || len(tasks) != m.tasks || m.since.IsZero() {
		*m = motion{version, len(tasks), time.Now()}
	}
	if time.Since(m.since) < standstill {
		return false
	}
	sp, err := api.ToServiceSpec(s.GetSpec())
	if err != nil {
		return true
	}
	policy := sp.UpdatePolicy()
	if api.ToUpdateStatus(s.GetUpdateStatus()).Back() {
		policy = sp.RollbackPolicy()
	}
	waits := policy.Delay + policy.Monitor + sp.RestartDelay + sp.ListenWithin() + sp.Task.Grace() + sp.Task.Lease().ReplaceAfter()
	if h := sp.Task.Health; h != nil {
		waits += h.Patience()
	}
	return time.Since(m.since) > standstill+waits
}
