package outlook

import (
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// This file finds what relies on a path, a network or an image that will be closed.

// openRoutes finds the routes that lack a guard of a shorter path or of a wildcard.
func (c Cluster) openRoutes() []Change {
	var all []routing.Entry
	for _, v := range c.Services {
		all = append(all, routing.Served(v.Spec.Name, v.Spec.Routes)...)
	}
	waivers := routing.Waivers(all)
	return eachService(func(_ Cluster, v *spec.Service) (text, hint string) {
		var names, lines []string
		for _, r := range routing.Waive(v.Spec.Routes, waivers) {
			if r.Without != "" {
				names = append(names, r.Name())
				lines = append(lines, "without="+strings.Join(r.Waived(), ",without=")+" to "+r.Name())
			}
		}
		if len(names) == 0 {
			return "", ""
		}
		return fmt.Sprintf("%s lacks guards of a shorter path or a wildcard. It stays open, but the next deploy has to say so", spec.Few(names)),
			"After the upgrade, add " + strings.Join(lines, "; ") + " in its stack file, label or script."
	})(c)
}

func (c Cluster) roleOf(node string) string {
	if i := slices.IndexFunc(c.Nodes, func(n spec.Node) bool { return n.ID == node }); i >= 0 {
		return c.Nodes[i].Role
	}
	return ""
}

// guestNetworks finds the networks that have containers of workers, and haven't asked for them.
func (c Cluster) guestNetworks() (out []Change) {
	tasks := c.singleTasks()
	for _, n := range c.Networks {
		ofStack := n.Labels[spec.LabelStack] != ""
		asked := n.Attachable() && (n.Asked != nil || !ofStack)
		var guests []string
		for _, t := range tasks {
			if !asked && n.Driver == spec.DriverOverlay && t.IsGuest(c.roleOf(t.Node), n.ID) {
				guests = append(guests, t.Name)
			}
		}
		if len(guests) == 0 {
			continue
		}
		hint := "Add --attachable to the command that creates it."
		if ofStack {
			hint = "Write 'attachable: true' in its stack file, or the next deploy is refused."
		}
		out = append(out, Change{
			Kind: "network", Name: n.Name, Hint: hint, Text: "it becomes attachable, because workers have attached " + spec.Few(guests),
		})
	}
	return out
}

// workersContainers finds the containers of workers' sockets that have more than a worker may give them.
func (c Cluster) workersContainers() (out []Change) {
	for _, t := range c.singleTasks() {
		role := c.roleOf(t.Node)
		if role == spec.RoleWorker && t.Docker != "" && t.Spec.API != "" {
			out = append(out, Change{
				Kind: "task", Name: t.Name, Text: "it has a read-only socket, so its worker can no longer start it once it has stopped",
				Hint: "Start it on a manager, or run it as a service with --api read-only.",
			})
		}
		if t.HidesHost(role) {
			out = append(out, Change{
				Kind: "task", Name: t.Name, Text: "other nodes will no longer resolve its name with a dot",
				Hint: "If they call it, run it as a service with that name as an alias.",
			})
		}
	}
	return out
}

// othersImages finds the images of other stacks that a user's services run.
func (c Cluster) othersImages(u spec.User) (text, hint string) {
	rights := c.imageRights(u)
	var services, grants []string
	for _, v := range c.Services {
		name, _, _ := strings.Cut(v.Spec.Task.Image, "@")
		ref, err := reference.ParseDockerRef(name)
		if err != nil || !u.Deploys(spec.StackOf(v.Spec.Labels)) {
			continue
		}
		if access.OtherOwner(rights, name) != "" && !access.ImageGranted(rights, ref) {
			services = append(services, v.Spec.Name)
			grants = append(grants, advice.AddGrant.For(spec.GrantImage+"="+reference.FamiliarName(ref), u.Name))
		}
	}
	if len(services) == 0 {
		return "", ""
	}
	slices.Sort(grants)
	return "needs a grant to update or enter " + spec.Few(services) + ", whose images are named after other stacks",
		"Run " + strings.Join(slices.Compact(grants), " and ") + "."
}

func (c Cluster) imageRights(u spec.User) *shoalv1.ImageRights {
	rights := &shoalv1.ImageRights{Stacks: u.Stacks}
	for _, o := range c.Users {
		rights.OtherStacks = append(rights.OtherStacks, o.Stacks...)
	}
	for _, v := range c.Services {
		rights.OtherStacks = append(rights.OtherStacks, spec.StackOf(v.Spec.Labels))
	}
	rights.OtherStacks = slices.DeleteFunc(rights.OtherStacks, func(stack string) bool { return stack == "" || u.Deploys(stack) })
	for _, text := range u.Grants {
		if g, err := spec.ParseGrant(text); err == nil && g.Kind == spec.GrantImage {
			rights.Granted = append(rights.Granted, g.Value)
		}
	}
	return rights
}
