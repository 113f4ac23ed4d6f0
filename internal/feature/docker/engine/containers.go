package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/container"
	docker "github.com/moby/moby/client"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// uses reports whether a container is on one of Shoal's networks.
func (r *run) uses(c container.Summary) bool {
	if c.NetworkSettings == nil {
		return false
	}
	for name, n := range c.NetworkSettings.Networks {
		// A container has only the name until it starts on the network.
		if _, ours := r.store.network(n.NetworkID); ours || n.NetworkID == "" && r.names[name] {
			return true
		}
	}
	return false
}

// describeAll describes the containers that are new, and the one that has changed.
func (r *run) describeAll(ctx context.Context, containers []container.Summary, changed string) error {
	tasks, err := r.node.Tasks(ctx, spec.Owner{Kind: spec.OwnerDocker})
	if err != nil {
		return err
	}
	byNetns, alive, described := map[string]*shoalv1.Task{}, map[string]bool{}, map[string]bool{}
	for _, t := range slices.DeleteFunc(tasks, client.Over) {
		o := t.GetSpec().GetOwner()
		byNetns[o.GetNetns()], alive[t.GetId()] = t, true
		_, described[o.GetId()] = r.refused[t.GetId()]
	}
	maps.DeleteFunc(r.refused, func(id string, _ []string) bool { return !alive[id] })
	var errs []error
	for _, c := range containers {
		if c.ID != changed && (described[c.ID] || c.State != container.StateRunning && c.State != container.StatePaused) {
			continue
		}
		got, err := r.docker.ContainerInspect(ctx, c.ID, docker.ContainerInspectOptions{})
		now := got.Container
		if err != nil || now.NetworkSettings == nil || now.Config == nil || now.HostConfig == nil || now.State == nil {
			continue // it was removed meanwhile
		}
		if t := byNetns[now.NetworkSettings.SandboxKey]; t != nil {
			if err := r.describe(ctx, t, now); err != nil && connect.CodeOf(err) != connect.CodeNotFound {
				errs = append(errs, fmt.Errorf("names of container %s: %w", now.Name, err))
			}
		}
	}
	return errors.Join(errs...)
}

// describe gives a task the name, aliases, labels and health of its container.
func (r *run) describe(ctx context.Context, t *shoalv1.Task, c container.InspectResponse) error {
	name := strings.TrimPrefix(c.Name, "/")
	has, err := r.rename(ctx, t, name, spec.SpareName(name, c.ID))
	if err != nil {
		return err
	}
	known := &shoalv1.Attached{Id: c.ID, Labels: spec.AttachedLabels(c.Config.Labels), Unready: unready(c.State)}
	for _, a := range c.HostConfig.DNS {
		if a.IsValid() && !a.IsLoopback() { // 127.0.0.11 is Shoal itself
			known.Dns = append(known.Dns, a.WithZone("").String())
		}
	}
	for _, bindings := range c.NetworkSettings.Ports {
		// The container's replies leave by the network of Docker's own that has these ports.
		known.Unpublish = known.GetUnpublish() || len(bindings) > 0
	}
	for _, n := range c.NetworkSettings.Networks {
		id, ours := r.store.network(n.NetworkID)
		if !ours {
			continue
		}
		var aliases []string
		for _, alias := range slices.Concat([]string{c.ID[:min(len(c.ID), 12)], name, c.Config.Hostname}, n.Aliases) {
			if alias != has && alias != "" && !slices.Contains(aliases, alias) && (spec.ValidateNewName("alias", alias) == nil || !strings.HasPrefix(c.ID, alias)) {
				aliases = append(aliases, alias)
			}
		}
		known.Networks = append(known.Networks, &shoalv1.NetworkAttachment{Network: id, Aliases: aliases})
	}
	refused, err := r.node.Describe(ctx, t.GetId(), known)
	if err != nil {
		return err
	}
	for i, why := range refused {
		refused[i] = fmt.Sprintf("Docker's container %s lacks a name in DNS: %s", name, why)
	}
	r.refused[t.GetId()] = refused
	return nil
}

// rename gives a task the first of names that it can have, and returns the name that it has then.
func (r *run) rename(ctx context.Context, t *shoalv1.Task, names ...string) (string, error) {
	if slices.Contains(names, t.GetName()) {
		return t.GetName(), nil
	}
	for _, name := range names {
		err := r.node.Rename(ctx, t.GetId(), name)
		if code := connect.CodeOf(err); code != connect.CodeAlreadyExists && code != connect.CodeInvalidArgument {
			return name, err
		}
	}
	return t.GetName(), nil
}

// unready tells why a container should get no connections of a service, or returns "".
func unready(s *container.State) string {
	switch {
	case s.Paused:
		return "paused"
	case s.Health != nil && s.Health.Status == container.Starting:
		return "not healthy yet"
	case s.Health != nil && s.Health.Status == container.Unhealthy:
		return "unhealthy"
	}
	return ""
}

// revive starts a container with a restart policy that the Engine couldn't restart, if over says
// that the cause of that failure is over. The Engine itself doesn't try again.
func (r *run) revive(ctx context.Context, id string, over func(failure string) bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	got, err := r.docker.ContainerInspect(ctx, id, docker.ContainerInspectOptions{})
	c := got.Container
	if err != nil || c.State == nil || c.HostConfig == nil || c.HostConfig.RestartPolicy.IsNone() || !over(c.State.Error) {
		return
	}
	r.cfg.Log.Info("starting a container that Docker Engine couldn't restart without Shoal", "container", c.Name, "reason", c.State.Error)
	if _, err := r.docker.ContainerStart(ctx, id, docker.ContainerStartOptions{}); err != nil {
		r.cfg.Log.Warn("can't start a container of Docker Engine", "container", c.Name, "error", err)
	}
}

// wasAway reports whether the Engine's error says that the plugin was missing or timed out.
func (e *Engine) wasAway(text string) bool {
	return slices.ContainsFunc([]string{`"` + e.cfg.Driver + `"`, e.cfg.Driver + ".sock", timedOut}, func(sign string) bool { return strings.Contains(text, sign) })
}
