package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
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
	switch ch.Action {
	case "scale":
		err = p.scale(svc, ch.Replicas)
	case "restart":
		p.restart(svc)
	case "rollback":
		err = p.rollBack(svc)
	case "promote":
		err = p.promote(svc)
	case "update":
		err = p.update(ctx, s.cfg.Client, svc, ch)
	default:
		err = bad("%q is no change of a service", ch.Action)
	}
	if err != nil {
		return nil, err
	}
	if api.ToUpdateStatus(svc.GetUpdateStatus()).Active() {
		p.Warnings = append(p.Warnings, "An update of this service hasn't finished yet.")
	}
	effects, err := s.try(ctx, p, &shoalv1.Change{Request: p.service})
	if err != nil {
		return nil, err
	}
	p.describe(svc, effects)
	return p, nil
}

// try has the managers make a change on a copy of their state. It fails if they would refuse it.
func (s *Server) try(ctx context.Context, p *plan, ch *shoalv1.Change) (*shoalv1.Effects, error) {
	resp, err := s.cfg.Client.Control.CheckChanges(ctx, &shoalv1.CheckChangesRequest{Changes: []*shoalv1.Change{ch}, Effects: true})
	if err != nil {
		return nil, err
	}
	if len(resp.GetResults()) == 0 {
		return nil, errors.New("the managers have given no plan")
	}
	r := resp.GetResults()[0]
	if r.GetCode() != 0 {
		return nil, connect.NewError(connect.Code(r.GetCode()), errors.New(r.GetError()))
	}
	for _, w := range r.GetWarnings() {
		p.Warnings = append(p.Warnings, prose.Sentence(w))
	}
	return r.GetEffects(), nil
}

func (p *plan) scale(svc *shoalv1.Service, to *int32) error {
	if to == nil || *to < 0 || *to > maxReplicas {
		return bad("the number of replicas is 0 to %d", maxReplicas)
	}
	name := svc.GetSpec().GetName()
	p.Title, p.Command = fmt.Sprintf("Scale %s from %d to %d", name, svc.GetSpec().GetReplicas(), *to), fmt.Sprintf("shoal svc scale %s=%d", name, *to)
	p.service = &shoalv1.UpdateServiceRequest{Ref: svc.GetId(), Version: svc.GetVersion(), Replicas: to}
	return nil
}

func (p *plan) restart(svc *shoalv1.Service) {
	e := client.EditService(svc)
	e.Spec.ForceUpdate++
	p.Title, p.Command, p.service = "Restart "+svc.GetSpec().GetName(), "shoal svc update --force "+svc.GetSpec().GetName(), e.Request()
}

func (p *plan) rollBack(svc *shoalv1.Service) error {
	if client.ActiveCanary(svc) != nil {
		p.endCanary(svc)
		return nil
	}
	if svc.GetPreviousSpec() == nil {
		return bad("service %s has no previous version to go back to", svc.GetSpec().GetName())
	}
	p.Title, p.Command = "Roll back "+svc.GetSpec().GetName(), "shoal svc rollback "+svc.GetSpec().GetName()
	p.service = &shoalv1.UpdateServiceRequest{Ref: svc.GetId(), Version: svc.GetVersion(), Rollback: true}
	p.Lines = differences(svc.GetSpec(), svc.GetPreviousSpec())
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
	return nil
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

// differences lists what a new spec changes. Of most settings it gives only the names, because
// values such as variables can be secret.
func differences(was, now *shoalv1.ServiceSpec) (out []string) {
	add := func(what, a, b string) {
		if a != b {
			a, b = fromDifference(a, b)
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

// fromDifference returns two long texts from a few words before their first difference.
func fromDifference(a, b string) (string, string) {
	const before = 60 // bytes
	same := 0
	for same < min(len(a), len(b)) && a[same] == b[same] {
		same++
	}
	if same <= 2*before {
		return a, b
	}
	return "…" + strings.ToValidUTF8(a[same-before:], ""), "…" + strings.ToValidUTF8(b[same-before:], "")
}
