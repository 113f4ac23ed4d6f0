package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	docker "github.com/moby/moby/client"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// labelNetwork marks the Engine's networks that are made and removed here. Its value is the ID of
// Shoal's network.
const labelNetwork = "shoal.network"

// predefined are names that the Engine has for itself.
var predefined = []string{"default", "bridge", "host", "none"}

// How often everything is compared, without an event and after a failure, and how long one
// comparison may take.
const (
	syncInterval = 30 * time.Second
	syncRetry    = time.Second
	syncTimeout  = 20 * time.Second
)

// sync keeps the Engine's networks, and the names of its containers, until ctx ends.
func (e *Engine) sync(ctx context.Context) {
	said := ""
	for ctx.Err() == nil {
		found, err := e.session(ctx, func() {
			if said != "" {
				e.cfg.Log.Info("Docker Engine is in step with Shoal's networks again", "engine", e.cfg.Host)
				said = ""
			}
		})
		if !found { // most nodes have none
			e.find(nil)
			said = ""
		} else if err != nil && ctx.Err() == nil && said != err.Error() {
			said = err.Error()
			if errors.Is(err, client.ErrNoCluster) {
				e.cfg.Log.Info("containers of Docker Engine can't use Shoal's networks", "engine", e.cfg.Host, "reason", err)
			} else {
				e.cfg.Log.Warn("can't compare Docker Engine's networks with Shoal's; retrying", "engine", e.cfg.Host, "error", err)
			}
		}
		sleep.For(ctx, syncRetry)
	}
}

// session works with one run of the Engine, until that ends. It calls ok after each comparison
// that went well. found is false if there is no Engine.
func (e *Engine) session(ctx context.Context, ok func()) (found bool, err error) {
	path := strings.TrimPrefix(e.cfg.Host, "unix://")
	is, err := os.Stat(path)
	if err != nil {
		return false, nil
	}
	for _, own := range e.cfg.Own {
		if o, err := os.Stat(own); err == nil && os.SameFile(is, o) {
			return false, nil
		}
	}
	d, err := docker.New(docker.WithHost(e.cfg.Host))
	if err != nil {
		return true, err
	}
	defer d.Close()
	first, cancelFirst := context.WithTimeout(ctx, syncTimeout)
	v, err := d.ServerVersion(first, docker.ServerVersionOptions{})
	cancelFirst()
	if err != nil {
		return true, err
	}
	if v.Platform.Name == "Shoal" {
		return false, nil // another agent's
	}
	node, err := e.node(ctx)
	if err != nil {
		return true, err
	}
	return true, (&run{Engine: e, docker: d, node: node, refused: map[string][]string{}, revived: map[string]bool{}}).follow(ctx, ok)
}

// run is the work with one run of the Engine.
type run struct {
	*Engine
	docker *docker.Client
	node   *client.Attacher

	names    map[string]bool     // of Shoal's networks in the Engine
	refused  map[string][]string // findings, by the ID of each task that was described
	revived  map[string]bool     // containers that revive has tried
	reviving sync.WaitGroup
}

// follow compares whenever something has changed, until the Engine or ctx ends.
func (r *run) follow(ctx context.Context, ok func()) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer r.reviving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	events := r.docker.Events(ctx, docker.EventsListOptions{Filters: docker.Filters{}.Add("type", "container", "network").
		Add("event", "start", "rename", "connect", "destroy", "pause", "unpause", "health_status")})
	wg.Go(func() { r.watchNetworks(ctx) })
	tick := time.NewTicker(syncInterval)
	defer tick.Stop()
	defer r.inStep.Store(false)
	for changed, done := "", make(chan struct{}); ; {
		err := r.compare(ctx, changed)
		r.inStep.Store(err == nil)
		close(done)
		if err != nil {
			return err
		}
		ok()
		changed, done = "", make(chan struct{})
		select {
		case done = <-r.waiting:
		case m := <-events.Messages:
			changed = cmp.Or(m.Actor.Attributes["container"], m.Actor.ID)
		case err := <-events.Err:
			return fmt.Errorf("events of Docker Engine: %w", err)
		case <-r.wake:
		case <-tick.C:
			clear(r.refused) // describe all again: a name may be free by now
		case <-ctx.Done():
			return nil
		}
	}
}

// watchNetworks wakes follow when the cluster's networks change.
func (r *run) watchNetworks(ctx context.Context) {
	for seen := ""; ctx.Err() == nil; {
		_, version, err := r.node.Networks(ctx, seen)
		if version != seen {
			seen = version
			r.kick()
		}
		if err != nil {
			sleep.For(ctx, syncRetry)
		}
	}
}

// find replaces the findings, and logs the new ones.
func (e *Engine) find(findings []string) {
	slices.Sort(findings)
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, f := range findings {
		if !slices.Contains(e.findings, f) {
			e.cfg.Log.Warn("a problem with Docker Engine", "problem", f)
		}
	}
	e.findings = findings
}

// compare brings the Engine's networks in line with the cluster's, and the containers' tasks with
// the Engine. changed is the ID of a container to look at, even if it is known.
func (r *run) compare(session context.Context, changed string) error {
	ctx, cancel := context.WithTimeout(session, syncTimeout)
	defer cancel()
	findings, err := r.networks(ctx)
	if err != nil {
		return err
	}
	_, former := r.store.networks()
	list, err := r.docker.ContainerList(ctx, docker.ContainerListOptions{All: true})
	if err != nil {
		return err
	}
	unbound, err := r.rebindAll(ctx, session, former, list.Items)
	if err != nil {
		return err
	}
	findings = append(findings, unbound...)
	containers := slices.DeleteFunc(list.Items, func(c container.Summary) bool { return !r.uses(c) })
	for _, c := range containers {
		if c.State == container.StateExited && !r.revived[c.ID] {
			r.revived[c.ID] = true
			r.reviving.Go(func() { r.revive(session, c.ID, r.wasAway) })
		}
	}
	maps.DeleteFunc(r.revived, func(id string, _ bool) bool {
		return !slices.ContainsFunc(containers, func(c container.Summary) bool { return c.ID == id && c.State == container.StateExited })
	})
	err = r.describeAll(ctx, containers, changed)
	for _, refused := range r.refused {
		findings = append(findings, refused...)
	}
	r.find(findings)
	return err
}

// wanted returns the networks that the Engine should have, by ID.
func (r *run) wanted(ctx context.Context) (map[string]spec.Network, error) {
	all, _, err := r.node.Networks(ctx, "")
	wanted := map[string]spec.Network{}
	for _, n := range all {
		if n.GetDriver() == spec.DriverOverlay && !slices.Contains(predefined, n.GetName()) {
			if wanted[n.GetId()], err = api.ToNetwork(n); err != nil {
				return nil, err
			}
		}
	}
	return wanted, err
}

// networks makes and removes the Engine's networks. What fails for one network is a finding.
func (r *run) networks(ctx context.Context) (findings []string, err error) {
	wanted, err := r.wanted(ctx)
	if err != nil {
		return nil, err
	}
	gone, _ := r.store.networks()
	list, err := r.docker.NetworkList(ctx, docker.NetworkListOptions{})
	if err != nil {
		return nil, err
	}
	taken := map[string]bool{}
	r.names = map[string]bool{}
	for _, n := range list.Items {
		delete(gone, n.ID)
		id := n.Labels[labelNetwork]
		_, stays := wanted[id]
		switch {
		case n.Driver != r.cfg.Driver || id == "":
			taken[n.Name] = true
		case stays:
			delete(wanted, id)
			r.names[n.Name] = true
			if _, ok := r.store.network(n.ID); !ok { // the record was lost
				err = errors.Join(err, r.store.change(func(s *records) {
					s.Networks[n.ID] = id
					delete(s.Former, n.ID)
				}))
			}
		default:
			r.removing.Store(&n.ID)
			if _, err := r.docker.NetworkRemove(ctx, n.ID, docker.NetworkRemoveOptions{}); err != nil {
				taken[n.Name] = true
				findings = append(findings, fmt.Sprintf("can't remove Docker's network %s, which is gone from Shoal: %v: disconnect its containers", n.Name, err))
			}
			r.removing.Store(nil)
		}
	}
	for id := range gone { // removed while the agent was down
		err = errors.Join(err, r.store.change(func(s *records) { s.retire(id) }))
	}
	for _, n := range wanted {
		if taken[n.Name] {
			findings = append(findings, fmt.Sprintf("Docker has a network %s of its own, so its containers can't use Shoal's: remove it with 'docker network rm %s', or give Shoal's another name", n.Name, n.Name))
		} else if err := r.create(ctx, r.docker, n); err != nil {
			findings = append(findings, fmt.Sprintf("can't create network %s in Docker: %v", n.Name, err))
		} else {
			r.names[n.Name] = true
		}
	}
	return findings, err
}

func (e *Engine) create(ctx context.Context, d *docker.Client, n spec.Network) error {
	opt := map[string]string{optNetwork: n.ID}
	ipam := &network.IPAM{Driver: e.cfg.Driver, Options: opt}
	for i, p := range n.Subnets {
		if !p.Addr().Is4() { // the managers give containers an IPv6 address by themselves
			continue
		}
		c := network.IPAMConfig{Subnet: p, Gateway: n.Gateways[i]}
		for _, r := range n.IPRanges {
			if p.Contains(r.Addr()) {
				c.IPRange = r
			}
		}
		ipam.Config = append(ipam.Config, c)
	}
	if len(ipam.Config) == 0 {
		return errors.New("it has no IPv4 subnet, which Docker needs")
	}
	_, err := d.NetworkCreate(ctx, n.Name, docker.NetworkCreateOptions{Driver: e.cfg.Driver, IPAM: ipam, Internal: n.Internal, Options: opt, Labels: map[string]string{labelNetwork: n.ID}})
	return err
}
