package ui

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	shellquote "github.com/kballard/go-shellquote"
	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/conceal"
	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

// maxReplicas of a change from the page: more is rather a slip of the finger.
const maxReplicas = 10_000

// planService works out a change of a service.
func (s *Server) planService(ctx context.Context, ch change) (*plan, error) {
	svc, err := s.serviceByID(ctx, ch.ID)
	if err != nil {
		return nil, err
	}
	p := &plan{Version: svc.Version}
	if api.ToUpdateStatus(svc.UpdateStatus).Active() {
		p.Warnings = append(p.Warnings, "An update of this service hasn't finished yet.")
	}
	switch ch.Action {
	case "scale":
		return p, p.scale(svc, ch.Replicas)
	case "restart":
		return p, p.restart(svc)
	case "rollback":
		return p, p.rollBack(svc)
	case "promote":
		return p, p.promote(svc)
	case "update":
		return p, p.update(ctx, s.cfg.Client, svc, ch)
	}
	return nil, bad("%q is no change of a service", ch.Action)
}

func (p *plan) scale(svc *shoalv1.Service, to *int32) error {
	if to == nil || *to < 0 || *to > maxReplicas {
		return bad("the number of replicas is 0 to %d", maxReplicas)
	}
	if err := client.EditService(svc).SetReplicas(*to); err != nil {
		return bad("%s", err)
	}
	name, was := svc.Spec.Name, svc.Spec.Replicas
	p.Title, p.Command = fmt.Sprintf("Scale %s from %d to %d", name, was, *to), fmt.Sprintf("shoal svc scale %s=%d", name, *to)
	switch more := int(*to - was); {
	case more > 0:
		p.Lines = []string{prose.Many(more, "replica starts", "replicas start") + " on the nodes that fit and have the fewest."}
	case more < 0:
		p.Lines = []string{prose.Many(-more, "replica leaves the load balancers, and then stops.", "replicas leave the load balancers, and then stop.")}
	default:
		p.Lines = []string{"Nothing changes."}
	}
	if *to == 0 {
		p.Warnings = append(p.Warnings, "No replica is left, so all connections to this service are refused.")
	}
	p.service = &shoalv1.UpdateServiceRequest{Ref: svc.Id, Version: svc.Version, Replicas: to}
	return nil
}

func (p *plan) restart(svc *shoalv1.Service) error {
	e := client.EditService(svc)
	e.Spec.ForceUpdate++
	p.Title, p.Command, p.service = "Restart "+svc.Spec.Name, "shoal svc update --force "+svc.Spec.Name, e.Request()
	return p.replaceAll(svc, e.Spec)
}

func (p *plan) rollBack(svc *shoalv1.Service) error {
	if client.ActiveCanary(svc) != nil {
		p.endCanary(svc)
		return nil
	}
	if svc.PreviousSpec == nil {
		return bad("service %s has no previous version to go back to", svc.Spec.Name)
	}
	p.Title, p.Command = "Roll back "+svc.Spec.Name, "shoal svc rollback "+svc.Spec.Name
	p.service = &shoalv1.UpdateServiceRequest{Ref: svc.Id, Version: svc.Version, Rollback: true}
	p.Lines = differences(svc.Spec, svc.PreviousSpec)
	previous, err := api.ToServiceSpec(svc.PreviousSpec)
	if err != nil {
		return err
	}
	p.replace("Replicas that differ from the previous version are", client.Desired(svc), inForce(svc, previous.RollbackPolicy()))
	return nil
}

func (p *plan) update(ctx context.Context, c *client.Client, svc *shoalv1.Service, ch change) error {
	e, command := client.EditService(svc), []string{"shoal", "svc", "update"}
	if image := strings.TrimSpace(ch.Image); image != "" {
		if strings.ContainsAny(image, " \t\r\n'\"") || strings.HasPrefix(image, "-") {
			return bad("%q is no name of an image: want NAME[:TAG], like nginx:1.27", image)
		}
		if err := e.Container("an image", func(ct *spec.Container) { ct.Image = p.pin(ctx, c, svc, image, ct.RegistryAuth) }); err != nil {
			return bad("%s", err)
		}
		command = append(command, "--image", image)
	}
	if ch.Args != nil {
		words, err := shellquote.Split(*ch.Args)
		if err != nil {
			return bad("can't read the arguments: %s", err)
		}
		e.SetArgs(words)
		command = append(command, "--args", shellquote.Join(words...))
	}
	p.Title, p.Command, p.service = "Update "+svc.Spec.Name, shellcmd.Join(append(command, svc.Spec.Name)...), e.Request()
	if p.Lines = differences(svc.Spec, e.Spec); len(p.Lines) == 0 {
		return bad("the service runs this already: enter another image or other arguments")
	}
	return p.replaceAll(svc, e.Spec)
}

// pin adds the current digest to an image's name, as 'shoal svc update' does.
func (p *plan) pin(ctx context.Context, c *client.Client, svc *shoalv1.Service, image, auth string) string {
	ctx, cancel := context.WithTimeout(ctx, askTimeout/2)
	defer cancel()
	resp, err := c.Node.ImageResolve(ctx, &shoalv1.ImageResolveRequest{Image: image, Auth: auth, Pull: svc.GetSpec().GetTask().GetContainer().GetPull()})
	if err != nil {
		p.Warnings = append(p.Warnings, "The image can't be looked up, so it may not exist or differ between nodes: "+prose.Short(client.Message(err)))
		return image
	}
	p.Image = resp.Ref
	if c.KeepsImage(ctx, svc, resp) {
		p.Image = svc.Spec.Task.Container.Image
		p.Warnings = append(p.Warnings, "The image can't be looked up, so the service keeps the one that it has: "+prose.Short(resp.RegistryError))
	} else if why := resp.GetRegistryError(); why != "" {
		p.Warnings = append(p.Warnings, "The image can't be looked up, so the cluster's copy is used, which may be out of date: "+prose.Short(why))
	} else if resp.GetOverrules() {
		p.Warnings = append(p.Warnings, "The loaded image is used. The registry has another one, which isn't known to be newer.")
	}
	return p.Image
}

// inForce returns a policy as it applies to a service.
func inForce(svc *shoalv1.Service, p spec.UpdateConfig) spec.UpdateConfig {
	return (&spec.Service{Stable: svc.GetStable()}).InForce(p)
}

func (p *plan) replaceAll(svc *shoalv1.Service, with *shoalv1.ServiceSpec) error {
	next, err := api.ToServiceSpec(with)
	if err != nil {
		return err
	}
	p.replace(prose.Many(client.Desired(svc), "replica is", "replicas are"), client.Desired(svc), inForce(svc, next.UpdatePolicy()))
	return nil
}

// replace describes how a policy replaces replicas.
func (p *plan) replace(subject string, replicas int, policy spec.UpdateConfig) {
	pace := fmt.Sprintf("%d at a time", policy.Parallelism)
	if policy.Parallelism == 0 {
		pace = "all at once"
	}
	order := "Each old replica runs until the new one is ready."
	if policy.Order == spec.StopFirst {
		order = "Each old replica stops before the new one starts."
		if policy.Parallelism == 0 || policy.Parallelism >= replicas {
			p.Warnings = append(p.Warnings, "The service refuses connections until a new replica is ready.")
		}
	}
	failure := map[string]string{spec.FailureContinue: "the change continues", spec.FailureRollback: "the service is rolled back"}[policy.FailureAction]
	p.Lines = append(p.Lines, subject+" replaced, "+pace+".", order, "If new replicas fail, "+cmp.Or(failure, "the change pauses")+".")
}

// differences lists what a new spec changes. Of most settings it gives only the names, because
// values such as variables can be secret.
func differences(was, now *shoalv1.ServiceSpec) (out []string) {
	add := func(what, a, b string) {
		if a != b {
			out = append(out, fmt.Sprintf("%s: %s → %s", what, cmp.Or(prose.Short(a), "none"), cmp.Or(prose.Short(b), "none")))
		}
	}
	add("Image", familiar(was.GetTask().GetContainer().GetImage()), familiar(now.GetTask().GetContainer().GetImage()))
	add("Command", shellquote.Join(was.GetTask().GetCommand()...), shellquote.Join(now.GetTask().GetCommand()...))
	add("Replicas", fmt.Sprint(was.GetReplicas()), fmt.Sprint(now.GetReplicas()))
	add("Constraints", strings.Join(was.GetConstraints(), ", "), strings.Join(now.GetConstraints(), ", "))
	for _, line := range conceal.Changes(was.GetTask().GetEnv(), now.GetTask().GetEnv()) {
		out = append(out, "Variable "+line+".")
	}
	covered := map[string]bool{"task": true, "container": true, "image": true, "command": true, "env": true,
		"replicas": true, "constraints": true, "docker": true}
	var others []string
	for _, pair := range [][2]proto.Message{{was, now}, {was.GetTask(), now.GetTask()}, {was.GetTask().GetContainer(), now.GetTask().GetContainer()}} {
		a, b := pair[0].ProtoReflect(), pair[1].ProtoReflect()
		fields := a.Descriptor().Fields()
		for i := range fields.Len() {
			if f := fields.Get(i); !covered[f.TextName()] && !a.Get(f).Equal(b.Get(f)) {
				others = append(others, strings.ReplaceAll(strings.TrimSuffix(f.TextName(), "_ms"), "_", " "))
			}
		}
	}
	if others != nil {
		out = append(out, "These settings change: "+strings.Join(others, ", ")+".")
	}
	return out
}
