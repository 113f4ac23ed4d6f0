package stack

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/rollout"
	"github.com/shoalnet/shoal/spec"
)

// DeployOptions are the options of [Plan.Deploy]. Any of the functions may be nil.
type DeployOptions struct {
	// Detach returns after the last change. The deploy then waits only for dependencies with the
	// conditions service_healthy and service_completed_successfully.
	Detach bool
	// Timeout bounds the wait for each service. 0: as long as the service makes progress.
	Timeout time.Duration
	// Say is called with a line for each change, and Warn with each warning.
	Say, Warn func(string)
	// Progress is called when a service's progress has changed.
	Progress func(service string, now client.Convergence)
}

// deployment is one run of a plan.
type deployment struct {
	*Plan
	DeployOptions
	now      cluster
	removed  map[string]bool // pruned services, by name
	removal  *client.Removal
	prepared bool
	sent     map[string]bool // services that have got their spec, by name
}

// Deploy carries the plan out in the order of depends_on, and waits until all services run, also
// the unchanged ones. Pruned services are removed last, and only if everything else succeeded.
// It returns the services that were created or changed.
func (p *Plan) Deploy(ctx context.Context, o DeployOptions) ([]*shoalv1.Service, error) {
	for _, f := range []*func(string){&o.Say, &o.Warn} {
		if *f == nil {
			*f = func(string) {}
		}
	}
	if o.Progress == nil {
		o.Progress = func(string, client.Convergence) {}
	}
	d := &deployment{Plan: p, DeployOptions: o, removed: map[string]bool{}, sent: map[string]bool{}, removal: p.c.Removal()}
	number, err := p.open(ctx, o.Warn)
	if err != nil {
		return nil, d.close(ctx, number, err)
	}
	within, stop := p.within(ctx, number)
	changed, err := d.run(within)
	if newer := stop(); newer != nil {
		err = newer
	} else {
		err = d.close(ctx, number, err)
	}
	for _, f := range d.removal.Warnings(ctx) {
		d.Warn(f.GetNode() + ": " + f.GetMessage())
	}
	return changed, partial(joined(err), len(d.removed))
}

func (d *deployment) run(ctx context.Context) ([]*shoalv1.Service, error) {
	p, o := d.Plan, d.DeployOptions
	if err := d.prepare(ctx); err != nil {
		return nil, err
	}
	d.prepared = true
	units, names := d.units()
	watch := p.c.Watch(&shoalv1.WatchRequest{Services: names})
	defer watch.Close()
	changed, err := rollout.Run(ctx, watch, units, rollout.Options{
		Detach: o.Detach, Timeout: o.Timeout, Progress: o.Progress, Warn: o.Warn, Rollback: p.objects.former != nil,
	})
	left := slices.DeleteFunc(slices.Sorted(maps.Keys(p.pruned)), func(name string) bool { return d.removed[name] })
	if err == nil {
		_, err = d.remove(ctx, left)
	} else if len(left) > 0 {
		err = errors.Join(err, fmt.Errorf("not pruned, because the deploy failed: %s", spec.Few(left)))
	}
	return changed, err
}

func (d *deployment) say(ch Change) {
	d.Say(map[string]string{Create: "Creating ", Update: "Updating ", Remove: "Removing "}[ch.Action] + ch.Kind + " " + ch.Name)
}

// prepare makes everything that services are made of, and waits until their names are free.
func (d *deployment) prepare(ctx context.Context) (err error) {
	networks, blobs := d.byObject()
	for _, ch := range d.Changes {
		if ch.Action == Keep || ch.Action == Skip || ch.Kind == "service" {
			continue
		}
		d.say(ch)
		switch ch.Kind {
		case "node":
			_, err = d.c.Control.UpdateNode(ctx, &shoalv1.UpdateNodeRequest{Ref: ch.Name, SetLabels: d.labels[ch.Name].Labels})
		case "network":
			if ch.Action == Update {
				err = d.updateNetwork(ctx, ch, networks[ch.Name])
			} else {
				err = d.makeNetwork(ctx, networks[ch.Name])
			}
		default:
			err = d.makeBlob(ctx, ch, blobs[object{ch.Kind, ch.Name}])
		}
		if err != nil {
			return during(ch, err)
		}
	}
	if !d.Changed() {
		return nil
	}
	if d.now, err = look(ctx, d.c, d.node); err != nil {
		return err
	}
	ending, err := d.remove(ctx, d.first)
	if err != nil {
		return err
	}
	tasks, err := d.c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	if err != nil {
		return err
	}
	for _, t := range tasks {
		name, _, _ := strings.Cut(t.Name, ".")
		if v := d.services[name]; v != nil && v.is == nil && t.Service != "" && t.Desired == spec.DesiredRemove {
			ending[t.Service] = true // of a stack that was just removed
		}
	}
	return ended(ctx, d.c, ending)
}

func (d *deployment) makeNetwork(ctx context.Context, n networkRequest) error {
	req, err := d.networkRequest(n)
	if err != nil {
		return err
	}
	_, err = d.c.CreateNetwork(ctx, req)
	return err
}

// encryptNetwork turns encryption on. It waits also with Detach, because the file's services may rely on it.
func (d *deployment) encryptNetwork(ctx context.Context, name string) error {
	id, err := d.c.EncryptNetwork(ctx, name, false)
	if err != nil {
		return err
	}
	return d.c.AwaitNetworkEncrypted(ctx, id, cmp.Or(d.Timeout, client.EncryptWait))
}

func (d *deployment) makeBlob(ctx context.Context, ch Change, b Blob) (err error) {
	switch {
	case ch.Action == Create:
		_, err = d.c.Control.CreateBlob(ctx, &shoalv1.CreateBlobRequest{Blob: b.message()})
	case b.kept != "":
		_, err = d.c.Control.ReplaceBlob(ctx, &shoalv1.ReplaceBlobRequest{Blob: b.message(), Kept: b.kept})
	case d.versions[object{ch.Kind, ch.Name}] != nil:
		_, err = d.c.ReplaceBlob(ctx, b.message())
	default:
		_, err = d.c.Control.UpdateBlob(ctx, &shoalv1.UpdateBlobRequest{Kind: ch.Kind, Ref: b.Name, Labels: b.Labels, Data: b.Data})
	}
	return err
}

// remove removes pruned services that are still there, and returns their IDs.
func (d *deployment) remove(ctx context.Context, names []string) (map[string]bool, error) {
	ids := map[string]bool{}
	for _, name := range names {
		if d.removed[name] {
			continue
		}
		ch, id := Change{Action: Remove, Kind: "service", Name: name}, d.pruned[name].Id
		d.say(ch)
		if err := d.removal.Remove(ctx, d.pruned[name]); err != nil && connect.CodeOf(err) != connect.CodeNotFound {
			return nil, during(ch, err)
		}
		d.removed[name], ids[id] = true, true
	}
	return ids, nil
}

// units returns the services that the deployment changes or waits for, and their names.
func (d *deployment) units() (units []rollout.Unit, names []string) {
	for _, v := range d.order {
		changes := v.updated || v.retried
		if d.settings.Import && !changes {
			continue
		}
		u := rollout.Unit{Name: v.name, Needs: v.needs, Service: v.is, Canary: v.canary() != nil && !v.canary().End}
		now, later := d.splitMoves(v)
		if changes {
			u.Change = func(ctx context.Context) (*shoalv1.Service, error) {
				s, err := d.change(ctx, v, now, later)
				return s, during(v.change(), err)
			}
		}
		if len(later) > 0 {
			u.Finish = func(ctx context.Context) (*shoalv1.Service, error) {
				for _, m := range later {
					d.Say(fmt.Sprintf("Moving %s from service %s to %s", m.what(), m.holder, v.name))
				}
				s, err := d.send(ctx, v, later, nil)
				d.sent[v.name] = err == nil
				return s, during(Change{Action: Update, Kind: "service", Name: v.name}, err)
			}
		}
		units, names = append(units, u), append(names, v.name)
	}
	return units, names
}

// splitMoves separates the ports that a service takes with its change from those that it takes once
// it runs. Until then a pruned service goes on answering there. Ports of mode host can't wait,
// because they decide where replicas are placed. Routes always wait.
func (d *deployment) splitMoves(v *servicePlan) (now, later []portMove) {
	for _, m := range v.takes {
		if m.route != "" || !d.Detach && v.is.GetRunning() == 0 && d.pruned[m.holder] != nil && m.port.Mode != spec.PortHost {
			later = append(later, m)
		} else {
			now = append(now, m)
		}
	}
	return now, later
}

// change creates or updates a service, and starts its failed replicas again.
func (d *deployment) change(ctx context.Context, v *servicePlan, take, leave []portMove) (*shoalv1.Service, error) {
	ending, err := d.remove(ctx, v.follows)
	if err == nil {
		err = ended(ctx, d.c, ending)
	}
	if err == nil {
		err = d.awaitWriters(ctx, v)
	}
	if err != nil {
		return nil, err
	}
	d.say(v.change())
	s := v.is
	if v.updated {
		if s, err = d.send(ctx, v, take, leave); err != nil {
			return nil, err
		}
		d.sent[v.name] = len(leave) == 0
	}
	if !v.retried {
		return s, nil
	}
	if s.GetStopped() {
		return d.c.UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: s.GetId(), Stopped: new(false)})
	}
	failed, err := d.givenUp(ctx, v.name)
	for _, t := range failed { // the managers fill the slot of a stopped task anew
		err = errors.Join(err, d.c.StopTask(ctx, &shoalv1.StopTaskRequest{Ref: t.Id}))
	}
	return s, err
}

// sendTries is how often an update is tried while others, such as autoscalers, change the service.
const sendTries = 5

// send gives a service its new spec, with the ports and routes of take and without those of leave.
func (d *deployment) send(ctx context.Context, v *servicePlan, take, leave []portMove) (*shoalv1.Service, error) {
	gently := true
	for try := 1; ; try++ {
		s, err := d.sendOnce(ctx, v, take, leave, gently)
		code := connect.CodeOf(err)
		refused := code == connect.CodeFailedPrecondition || code == connect.CodeInvalidArgument
		switch {
		case err == nil || try == sendTries:
		case code == connect.CodeAborted:
			continue
		case gently && refused && len(d.lent(v.is)) > 0: // the new spec may rule out a route that the service lends
			gently = false
			continue
		}
		return s, err
	}
}

func movesRoutes(moves []portMove) bool {
	return slices.ContainsFunc(moves, func(m portMove) bool { return m.route != "" })
}

// sendOnce asks for the service again, which others may have changed since the plan was made. gently has routes move
// in one step, and only when their new service runs.
func (d *deployment) sendOnce(ctx context.Context, v *servicePlan, take, leave []portMove, gently bool) (s *shoalv1.Service, err error) {
	is, err := d.find(ctx, v.name)
	if err != nil {
		return nil, err
	}
	want, err := d.wanted(ctx, v, is, leave)
	if err != nil {
		return nil, err
	}
	req := v.request(is.GetId(), want, is)
	req.Version = is.GetVersion()
	if gently && v.file != nil {
		want.Routes = append(want.Routes, api.Routes(d.lent(is))...)
	}
	var released []*shoalv1.Service
	defer func() {
		if err != nil {
			d.giveBack(ctx, released)
		}
	}()
	for _, name := range holders(take) {
		holder, err := d.find(ctx, name)
		if err != nil {
			return nil, err
		}
		moves := take
		if gently && holder != nil && movesRoutes(take) {
			req.RoutesFrom = append(req.RoutesFrom, holder.Id)
			moves = slices.DeleteFunc(slices.Clone(take), func(m portMove) bool { return m.route != "" })
		}
		if without := withoutPorts(holder, moves); without != nil {
			if _, err := d.c.UpdateService(ctx, client.EditService(without).Request()); err != nil {
				return nil, err
			}
			released = append(released, holder)
		}
	}
	if is == nil {
		return d.c.CreateServiceBy(ctx, &shoalv1.CreateServiceRequest{Spec: want, Restore: req.GetRestore()})
	}
	return d.c.UpdateService(ctx, req)
}

// request returns the update that gives a spec to a service which is as is now. The plan is checked with the same.
func (v *servicePlan) request(ref string, want *shoalv1.ServiceSpec, is *shoalv1.Service) *shoalv1.UpdateServiceRequest {
	return &shoalv1.UpdateServiceRequest{
		Ref: ref, Spec: want, Canary: v.canaryOf(is), Restore: v.file != nil && v.file.former != nil, Resume: v.file != nil,
	}
}

// wanted returns the spec for a service that is as is now, without the ports of leave.
func (d *deployment) wanted(ctx context.Context, v *servicePlan, is *shoalv1.Service, leave []portMove) (*shoalv1.ServiceSpec, error) {
	if v.file == nil {
		if is == nil {
			return nil, errors.New("it was removed in the meantime: deploy again")
		}
		edit := client.EditService(is)
		edit.UseVersions(d.current(d.now))
		return edit.Spec, nil
	}
	d.now.services[v.name] = is
	want, _, err := d.service(ctx, *v.file, d.now)
	want.Ports = slices.DeleteFunc(want.Ports, func(p spec.Port) bool {
		return slices.ContainsFunc(leave, func(m portMove) bool { return m.port == p })
	})
	want.Routes = slices.DeleteFunc(want.Routes, func(r spec.Route) bool { return movesRoute(leave, r) })
	return d.sparing(want, d.now), err
}

// giveBack restores services that gave up ports for a change that then failed, even after Ctrl-C.
func (d *deployment) giveBack(ctx context.Context, services []*shoalv1.Service) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	for _, s := range services {
		if _, err := d.c.UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: s.Id, Spec: s.Spec}); err != nil {
			d.Warn(fmt.Sprintf("service %s did not get its published ports back: %s: deploy again", s.Spec.Name, client.Message(err)))
		}
	}
}
