package engine

import (
	"context"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	docker "github.com/moby/moby/client"

	"github.com/shoalnet/shoal/internal/base/shellcmd"
)

// The Engine removes a network that only stopped containers use, in "docker network prune" for
// instance, and a driver can't refuse. The network is created again, but with another ID, and the
// containers have the old one. This file connects them to the new network.

// holdTimeout bounds how long the removal of a network waits for its replacement.
const holdTimeout = 10 * time.Second

// awaitReplacement waits until a network that the Engine is removing has been replaced, so that
// a "docker start" right after the removal works. It doesn't wait while comparisons fail.
func (e *Engine) awaitReplacement(ctx context.Context) {
	if !e.inStep.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, holdTimeout)
	defer cancel()
	done := make(chan struct{})
	select {
	case e.waiting <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
		e.inStep.Store(false) // the next removal doesn't wait as well
	}
}

// retire notes that the Engine no longer has a network.
func (s *records) retire(id string) {
	if was, ok := s.Networks[id]; ok {
		s.Former[id] = was
		delete(s.Networks, id)
	}
}

// rebindAll connects containers to the networks that replace those which they had. It forgets the
// former networks that no container has. What fails for one container is a finding.
func (r *run) rebindAll(ctx, session context.Context, former map[string]string, containers []container.Summary) (findings []string, err error) {
	unused := maps.Clone(former)
	for _, c := range containers {
		if c.NetworkSettings == nil {
			continue
		}
		for name, n := range c.NetworkSettings.Networks {
			if n == nil || former[n.NetworkID] == "" {
				continue
			}
			delete(unused, n.NetworkID)
			// One that the Engine is about to restart can't be connected. It fails, and is started here.
			if !r.names[name] || c.State == container.StateRestarting {
				continue
			}
			if err := r.rebind(ctx, session, c.ID, name); err != nil {
				findings = append(findings, fmt.Sprintf("Docker's container %.12s can't start, because its network %s was removed and created again: %v: run 'docker network connect %s %.12s'", c.ID, name, err, shellcmd.Quote(name), c.ID))
			}
		}
	}
	if len(unused) == 0 {
		return findings, nil
	}
	return findings, r.store.change(func(s *records) {
		maps.DeleteFunc(s.Former, func(id, _ string) bool { return unused[id] != "" })
	})
}

// rebind connects a stopped container to a network by name, with the options that it had. That
// replaces the old entry in one step.
func (r *run) rebind(ctx, session context.Context, id, name string) error {
	got, err := r.docker.ContainerInspect(ctx, id, docker.ContainerInspectOptions{})
	c := got.Container
	if err != nil || c.NetworkSettings == nil || c.NetworkSettings.Networks[name] == nil || c.State == nil {
		return nil // it was removed meanwhile; otherwise the next comparison tries again
	}
	was := c.NetworkSettings.Networks[name]
	_, err = r.docker.NetworkConnect(ctx, name, docker.NetworkConnectOptions{Container: id, EndpointConfig: &network.EndpointSettings{
		IPAMConfig: was.IPAMConfig, Links: was.Links, Aliases: was.Aliases, DriverOpts: was.DriverOpts, GwPriority: was.GwPriority, MacAddress: was.MacAddress}})
	if err != nil {
		return err
	}
	r.cfg.Log.Info("connected a stopped container of Docker Engine to its network again", "container", c.Name, "network", name)
	r.reviving.Go(func() {
		r.revive(session, id, func(failure string) bool { return strings.Contains(failure, was.NetworkID) })
	})
	return nil
}
