// Package containers shows tasks as Docker's containers, from what their clients posted and what their nodes know.
package containers

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

// Container is a task with what its node knows of it.
type Container struct {
	*shoalv1.Task
	Life      *shoalv1.LocalTask
	VolumeDir string             // of its node; empty: not known
	Networks  []*shoalv1.Network // those that its node has sent with it
}

// Of returns the containers of a node's answer, newest first.
func Of(resp *shoalv1.LocalTasksResponse) []Container {
	var out []Container
	for _, t := range resp.GetTasks() {
		out = append(out, Container{
			Task: withoutInit(t.GetTask()), Life: t, VolumeDir: resp.GetVolumeDir(), Networks: resp.GetNetworks(),
		})
	}
	return out
}

// OfRecord returns a container as far as the managers know it, for a node that doesn't answer.
func OfRecord(t *shoalv1.Task) Container {
	st := t.GetStatus()
	life := &shoalv1.LocalTask{
		Task: t, State: docker.ContainerState(t), Pid: max(st.GetPid(), 0), ExitCode: st.GetExitCode(), Run: st.GetRun(),
		Settled: st.GetRun() >= t.GetRun() && (client.Ended(t) || st.GetPid() > 0),
	}
	if c := (Container{Life: life}); c.Status() != container.StateCreated {
		life.StartedNs = time.UnixMilli(t.GetCreatedMs()).UnixNano() + int64(st.GetRun()) // another for each run
	}
	if client.Ended(t) && life.GetStartedNs() != 0 {
		life.FinishedNs = time.UnixMilli(st.GetAtMs()).UnixNano()
	}
	return Container{Task: t, Life: life}
}

// withoutInit removes the program that a node puts before the command of a container with --init.
func withoutInit(t *shoalv1.Task) *shoalv1.Task {
	s := t.GetSpec()
	if argv := s.GetCommand(); s.GetContainer().GetInit() && len(argv) > 3 && argv[0] == "/sbin/docker-init" {
		s.Command = argv[3:]
	}
	return t
}

// Status returns the state of its program.
func (c Container) Status() container.ContainerState {
	return container.ContainerState(c.Life.GetState())
}

// Runs reports whether its program is there, also if it is paused.
func (c Container) Runs() bool {
	return c.Status() == container.StateRunning || c.Status() == container.StatePaused
}

// Active reports whether it runs or is about to run again, which Docker's field Running says.
func (c Container) Active() bool { return c.Runs() || c.Status() == container.StateRestarting }

// Rests reports whether it has ended or has never run, and nobody is starting it.
func (c Container) Rests() bool { return client.Ended(c.Task) && c.GetRun() <= c.Life.GetRun() }

// Image returns the name of its image; "" for a program of the node.
func (c Container) Image() string { return c.GetSpec().GetContainer().GetImage() }

// Exactly finds a container by its whole ID, its name or its host name. A host name counts only if
// Shoal has made it, and so no other container has it.
func Exactly(all []Container, ref string) (Container, bool) {
	for _, is := range []func(Container) bool{
		func(c Container) bool { return c.GetId() == ref },
		func(c Container) bool { return c.GetName() == ref && c.Status() != container.StateRemoving },
		func(c Container) bool { return c.GetName() == ref },
		func(c Container) bool {
			return c.Life.GetHostname() == ref && c.GetService() != "" && c.GetSpec().GetHostname() == ""
		},
	} {
		if i := slices.IndexFunc(all, is); i >= 0 {
			return all[i], true
		}
	}
	return Container{}, false
}

// Pick finds a container as Exactly does, or else as client.PickTask does.
func Pick(all []Container, ref string) (Container, error) {
	ref = strings.TrimPrefix(ref, "/")
	if c, ok := Exactly(all, ref); ok {
		return c, nil
	}
	var tasks []*shoalv1.Task
	for _, c := range all {
		tasks = append(tasks, c.Task)
	}
	t, err := client.PickTask(tasks, ref)
	if err != nil {
		return Container{}, err
	}
	return all[slices.Index(tasks, t)], nil
}

// imageID returns the digest of its image, if that can be told without the node's list of images.
func (c Container) imageID(posted Posted) string {
	_, digest, _ := strings.Cut(c.Image(), "@")
	return cmp.Or(posted.ImageID, digest)
}
