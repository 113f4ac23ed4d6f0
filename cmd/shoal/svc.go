package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/serviceflags"
	"github.com/shoalnet/shoal/spec"
)

func (c *cli) svcCmd() *cobra.Command {
	return group("svc", "Manage services", []string{"service"}, c.svcCreate(), c.svcUpdate(), c.svcLs(), c.svcPs(), c.svcInspect(), c.svcScale(), c.svcRollback(), c.svcRebalance(), c.svcLogs(), c.svcRm())
}

func (c *cli) svcCreate() *cobra.Command {
	var flags *serviceflags.Flags
	var detach, quiet bool
	cmd := &cobra.Command{
		Use: "create [flags] IMAGE|-- [COMMAND] [ARG...]", Short: "Create a service", Args: cobra.ArbitraryArgs,
		Long: `Create makes a service from an image or, after --, from a program that is installed on
the nodes. It pins the image to its current digest, so that all replicas run the same
version, and waits until the replicas are running.

With --attach the service runs nothing. Its backends are the containers of Docker, podman
or nerdctl on its networks that have the labels.`,
		Example: `  shoal svc create --name web --replicas 3 --network app nginx
  shoal svc create --name web --replicas 3 --network app -- nginx -g 'daemon off;'
  shoal svc create --name db --network app --constraint node.labels.disk==ssd -- postgres -D /data
  shoal svc create --name web --replicas 3 --network app --publish 8080:80 -- nginx -g 'daemon off;'
  shoal svc create --name shop --network app --attach label=app=shop`,
		RunE: func(cmd *cobra.Command, args []string) error {
			req, err := flags.Service(args)
			if err != nil {
				return usageError(cmd, err)
			}
			if req.Name == "" {
				req.Name = "svc-" + spec.NewID()[:6]
			}
			if err := c.api().Link(cmd.Context(), req.Task, req.Name, req.Networks); err != nil {
				return err
			}
			if err := flags.PinImage(cmd.Context(), req, args); err != nil {
				return err
			}
			svc, err := c.api().CreateService(cmd.Context(), req)
			if err != nil {
				return err
			}
			fmt.Fprintln(c.out, svc.Id)
			c.warnOfVolumes(cmd.Context(), svc)
			if detach {
				return nil
			}
			return c.converge(cmd.Context(), svc, quiet)
		},
	}
	f := cmd.Flags()
	f.SetInterspersed(false) // what follows the program is the program's, as in Docker
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	flags = serviceflags.Add(cmd, serviceflags.Create, c.api)
	return cmd
}

func global(mode string) bool { return spec.ServiceSpec{Mode: mode}.Global() }
func job(mode string) bool    { return spec.ServiceSpec{Mode: mode}.Job() }

// convergeAll is converge for one service after the other, unless the user does not wait.
func (c *cli) convergeAll(ctx context.Context, ss []*shoalv1.Service, detach, quiet bool) error {
	if detach {
		return nil
	}
	for _, s := range ss {
		if err := c.converge(ctx, s, quiet); err != nil {
			return err
		}
	}
	return nil
}

// converge waits until a service is up, shows how far it is, and says what stands in the
// way when it takes long. See [client.Client.Converge].
func (c *cli) converge(ctx context.Context, s *shoalv1.Service, quiet bool) error {
	tty := c.terminal() && !quiet
	last, said := "", ""
	open := false // a terminal's line is written over until it is done
	err := c.api().Converge(ctx, s, func(now client.Convergence) {
		switch {
		case now.Done && tty:
			fmt.Fprintf(c.err, "\r\033[K%s\n", now.Line)
			open = false
		case quiet:
		case now.Done:
			fmt.Fprintln(c.err, now.Line)
		case now.Away != nil:
			if msg := client.Message(now.Away); last != msg {
				last = msg
				fmt.Fprintf(c.err, "%s: %s: waiting\n", s.GetSpec().GetName(), last)
			}
		default:
			show := now.Line
			// A reason, whole, has lines of its own on a terminal.
			if tty && now.Reason != "" && now.Reason != said {
				fmt.Fprintf(c.err, "\r\033[K%s\n", now.Reason)
				said, last = now.Reason, ""
			} else if !tty && now.Reason != "" {
				show += " (" + now.Reason + ")"
			}
			if show == last {
				return
			}
			if last = show; tty {
				fmt.Fprintf(c.err, "\r\033[K%s", clip(show, 79))
				open = true
			} else {
				fmt.Fprintln(c.err, show)
			}
		}
		c.warn(now.Faults)
	})
	if open {
		fmt.Fprintln(c.err)
	}
	if err == nil {
		c.warnOfNotes(ctx, s)
		c.warnOfFindings(ctx, s)
	}
	return err
}

// warn says what nodes can't do for a service or task that is otherwise as wanted.
func (c *cli) warn(faults []*shoalv1.NodeFault) {
	for _, f := range faults {
		fmt.Fprintf(c.err, "warning: %s: %s\n", f.Node, f.Message)
	}
}

func desired(s *shoalv1.Service) int { return client.Desired(s) }

// modeAttached is what lists show as the mode of a service of attached containers.
const modeAttached = "attached"

func serviceMode(s *shoalv1.Service) string {
	if len(s.GetSpec().GetAttach()) > 0 {
		return modeAttached
	}
	return cmp.Or(s.GetSpec().GetMode(), spec.ModeReplicated)
}

// image is the program, which stands where Docker shows an image.
func image(t *shoalv1.TaskSpec) string {
	if img := t.GetContainer().GetImage(); img != "" {
		name, _, _ := strings.Cut(img, "@")
		return strings.TrimPrefix(strings.TrimPrefix(name, "docker.io/"), "library/")
	}
	if c := t.GetCommand(); len(c) > 0 {
		return spec.Raw(c[0])
	}
	return ""
}

// kindText tells a container, by its image, from a program of the node.
func kindText(t *shoalv1.TaskSpec) string {
	if o := t.GetOwner(); o != nil {
		return ownerText(o)
	}
	if t.GetContainer().GetImage() == "" {
		return "host task"
	}
	return image(t)
}

// ownerText names the program that a container belongs to, and the container.
func ownerText(o *shoalv1.Owner) string { return spec.Owner{Kind: o.Kind, ID: o.Id}.String() }

func commandText(t *shoalv1.TaskSpec) string { return spec.Raw(strings.Join(t.GetCommand(), " ")) }

// serviceListing is what svc ls and stack services show.
type serviceListing struct {
	listing[*shoalv1.Service]
	c    *cli
	nets names
}

func (c *cli) serviceListing() *serviceListing {
	type service = *shoalv1.Service
	l := &serviceListing{c: c}
	l.listing = listing[service]{
		id:     func(s service) string { return s.Id },
		json:   func(s service) (any, error) { return toServiceJSON(s, l.nets) },
		labels: func(s service) map[string]string { return s.GetSpec().GetLabels() },
		columns: []column[service]{
			{"ID", false, func(s service) string { return s.Id }},
			{"NAME", false, func(s service) string { return s.GetSpec().GetName() }},
			{"REPLICAS", false, func(s service) string {
				out := fmt.Sprintf("%d/%d", s.Running, desired(s))
				if job(s.GetSpec().GetMode()) {
					out += fmt.Sprintf(" (%d/%d completed)", s.Completed, s.ToComplete)
				}
				return out
			}},
			{"NETWORK", false, func(s service) string {
				return strings.Join(each1(s.GetSpec().GetNetworks(), func(a *shoalv1.NetworkAttachment) string { return l.nets.Of(a.Network) }), ",")
			}},
			{"VIRTUAL IP", false, func(s service) string {
				var vips []string
				for _, v := range s.Vips {
					vips = append(vips, v.Addrs...)
				}
				return cmp.Or(strings.Join(vips, ","), "-")
			}},
			{"PORTS", false, func(s service) string { return cmp.Or(portsText(s.Ports), "-") }},
			{"MODE", true, serviceMode},
			{"ENDPOINT MODE", true, func(s service) string { return s.GetSpec().GetEndpointMode() }},
			{"KIND", true, func(s service) string {
				return cmp.Or(strings.Join(s.GetSpec().GetAttach(), ","), kindText(s.GetSpec().GetTask()))
			}},
			{"COMMAND", true, func(s service) string { return commandText(s.GetSpec().GetTask()) }},
		},
		filters: map[string]func(service, string) bool{
			"id":   func(s service, v string) bool { return strings.HasPrefix(s.Id, v) },
			"name": func(s service, v string) bool { return nameMatches(s.GetSpec().GetName(), v) },
			// Docker's mode is of the replicas.
			"mode": func(s service, v string) bool { return serviceMode(s) == v || s.GetSpec().GetEndpointMode() == v },
			"network": func(s service, v string) bool {
				return slices.ContainsFunc(s.GetSpec().GetNetworks(), func(a *shoalv1.NetworkAttachment) bool { return l.nets.Of(a.Network) == v || a.Network == v })
			},
		},
		values: map[string][]string{"mode": append(slices.Clone(serviceflags.Modes), modeAttached, spec.EndpointModeVIP, spec.EndpointModeDNSRR)},
		fields: map[string]func(service) string{
			"Image": func(s service) string { return image(s.GetSpec().GetTask()) },
		},
	}
	return l
}

// show prints services by name.
func (l *serviceListing) show(cmd *cobra.Command, svcs []*shoalv1.Service) (err error) {
	if _, l.nets, err = l.c.networks(cmd.Context()); err != nil {
		return err
	}
	slices.SortFunc(svcs, func(a, b *shoalv1.Service) int { return strings.Compare(a.GetSpec().GetName(), b.GetSpec().GetName()) })
	return l.print(l.c, cmd, svcs)
}

func (c *cli) svcLs() *cobra.Command {
	l := c.serviceListing()
	cmd := &cobra.Command{Use: "ls", Short: "List services", Aliases: []string{"list"}, Args: exactly(0),
		Example: "  shoal svc ls --filter label=tier=front\n  shoal svc ls --format '{{.Name}} {{.VirtualIP}}'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			svcs, err := c.services(cmd.Context())
			if err != nil {
				return err
			}
			return l.show(cmd, svcs)
		}}
	l.add(c, cmd)
	return cmd
}

func (c *cli) svcPs() *cobra.Command {
	var all bool
	l := c.taskListing()
	cmd := &cobra.Command{Use: "ps SERVICE [SERVICE...]", Short: "List the tasks of services", Args: atLeast(1),
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			svcs, err := c.services(cmd.Context(), args...)
			if err != nil {
				return err
			}
			var tasks []*shoalv1.Task
			for _, a := range args {
				ts, err := c.tasks(cmd.Context(), &shoalv1.ListTasksRequest{Service: a, All: true})
				if err != nil {
					return err
				}
				tasks = append(tasks, ts...)
			}
			if !all && c.output != "json" {
				tasks = recent(tasks)
			}
			if err := l.show(cmd, tasks); err != nil {
				return err
			}
			if l.isTable(c) {
				for _, s := range svcs {
					if l := updateLine(s); l != "" {
						fmt.Fprintln(c.err, l)
					}
					c.warn(s.Faults)
				}
			}
			return nil
		}}
	cmd.Flags().BoolVar(&l.ids, "no-resolve", false, "don't map IDs to names in output")
	cmd.Flags().BoolVarP(&all, "all", "a", false, "show all previous tasks, not only the latest one of each replica")
	l.add(c, cmd)
	return cmd
}

// recent keeps what runs and, per slot, the newest of what has ended.
func recent(in []*shoalv1.Task) []*shoalv1.Task {
	newest := map[string]*shoalv1.Task{}
	key := func(t *shoalv1.Task) string { return t.Service + "." + strconv.Itoa(int(t.Slot)) }
	for _, t := range in {
		if ended(t) && (newest[key(t)] == nil || newest[key(t)].CreatedMs < t.CreatedMs) {
			newest[key(t)] = t
		}
	}
	return slices.DeleteFunc(slices.Clone(in), func(t *shoalv1.Task) bool { return ended(t) && t.GetSpec().GetOwner() == nil && newest[key(t)] != t })
}

// exited is Docker's word for every way in which a task has ended.
const exited = "exited"

// noHealth is Docker's word for the health of a task without a check.
const noHealth = "none"

// taskListing is what ps and svc ps show.
type taskListing struct {
	listing[*shoalv1.Task]
	c     *cli
	ids   bool // nodes by their IDs, not by name
	nodes names
	svcs  names
	nets  names
}

func (c *cli) taskListing() *taskListing {
	type task = *shoalv1.Task
	l := &taskListing{c: c}
	note := func(t task) string {
		if o := t.GetSpec().GetOwner(); o != nil {
			return strings.TrimSuffix("container of "+ownerText(o)+": "+client.Note(t), ": ")
		}
		return client.Note(t)
	}
	l.listing = listing[task]{
		id:     func(t task) string { return t.Id },
		json:   func(t task) (any, error) { return toTaskJSON(t, l.nodes, l.nets) },
		labels: func(t task) map[string]string { return t.GetSpec().GetLabels() },
		columns: []column[task]{
			{"ID", true, func(t task) string { return t.Id }},
			{"NAME", false, func(t task) string { return t.Name }},
			{"NODE", false, func(t task) string {
				if l.ids {
					return cmp.Or(t.Node, "-")
				}
				return cmp.Or(l.nodes[t.Node], "-")
			}},
			{"STATE", false, func(t task) string { return t.GetStatus().GetState() }},
			{"ADDRESS", false, func(t task) string {
				var addrs []string
				for _, a := range t.Attachments {
					addrs = append(addrs, a.Addrs...)
				}
				if of := t.GetSpec().GetNetworkOf(); of != "" {
					return spec.SharedNetwork + of
				}
				return cmp.Or(strings.Join(addrs, ","), "-")
			}},
			{"NOTE", false, func(t task) string {
				if l.whole {
					return note(t)
				}
				return strings.Join(strings.Fields(note(t)), " ")
			}},
			{"PORTS", true, func(t task) string { return cmp.Or(portsText(t.Ports), "-") }},
			{"KIND", true, func(t task) string { return kindText(t.GetSpec()) }},
			{"COMMAND", true, func(t task) string { return commandText(t.GetSpec()) }},
		},
		filters: map[string]func(task, string) bool{
			"id":    func(t task, v string) bool { return strings.HasPrefix(t.Id, v) },
			"name":  func(t task, v string) bool { return nameMatches(t.Name, v) },
			"node":  func(t task, v string) bool { return t.Node == v || l.nodes[t.Node] == v },
			"state": func(t task, v string) bool { return t.GetStatus().GetState() == v },
			"service": func(t task, v string) bool {
				return t.GetService() == v || slices.ContainsFunc(client.ServicesOf(t), func(id string) bool { return id == v || l.svcs[id] == v })
			},
			"network": func(t task, v string) bool {
				return slices.ContainsFunc(t.Attachments, func(a *shoalv1.Attachment) bool { return a.Network == v })
			},
			"desired-state": func(t task, v string) bool { return t.Desired == v },
			"health":        func(t task, v string) bool { return cmp.Or(t.GetStatus().GetHealth(), noHealth) == v },
			"status": func(t task, v string) bool {
				return t.GetStatus().GetState() == v || v == exited && ended(t)
			},
		},
		values: map[string][]string{"health": append(spec.Healths(), noHealth), "state": spec.TaskStates(), "status": append(spec.TaskStates(), exited), "desired-state": {spec.DesiredRunning, spec.DesiredShutdown, spec.DesiredRemove}},
		fields: map[string]func(task) string{
			"Names":     func(t task) string { return t.Name },
			"Status":    dockerStatus,
			"Health":    func(t task) string { return t.GetStatus().GetHealth() },
			"CreatedAt": func(t task) string { return createdAt(t.CreatedMs) },
			"RunningFor": func(t task) string {
				return ago(t.CreatedMs)
			},
			"Image":        func(t task) string { return image(t.GetSpec()) },
			"DesiredState": func(t task) string { return capital(t.Desired) },
			"CurrentState": func(t task) string {
				s := capital(t.GetStatus().GetState())
				if at := t.GetStatus().GetAtMs(); at != 0 {
					s += " " + ago(at)
				}
				return s
			},
			"Error": note,
			"Networks": func(t task) string {
				return strings.Join(each1(t.Attachments, func(a *shoalv1.Attachment) string { return l.nets.Of(a.Network) }), ",")
			},
		},
	}
	return l
}

// show prints tasks: by service, slot, newest first.
func (l *taskListing) show(cmd *cobra.Command, tasks []*shoalv1.Task) error {
	slices.SortFunc(tasks, func(a, b *shoalv1.Task) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Slot, b.Slot), -cmp.Compare(a.CreatedMs, b.CreatedMs), cmp.Compare(a.Name, b.Name))
	})
	var err error
	if _, l.nodes, err = l.c.nodes(cmd.Context()); err != nil {
		return err
	}
	if l.svcs, err = l.c.serviceNames(cmd.Context()); err != nil {
		return err
	}
	if _, l.nets, err = l.c.networks(cmd.Context()); err != nil {
		return err
	}
	for i, f := range l.want {
		if n, ok := strings.CutPrefix(f, "node="); ok {
			if n == "self" {
				id, err := l.c.self(cmd.Context())
				if err != nil {
					return err
				}
				l.want[i] = "node=" + id
				continue
			}
			if _, _, err := l.c.nodes(cmd.Context(), n); err != nil {
				return err
			}
		}
		if n, ok := strings.CutPrefix(f, "network="); ok {
			nets, _, err := l.c.networks(cmd.Context(), n)
			if err != nil {
				return err
			}
			l.want[i] = "network=" + nets[0].Id
		}
	}
	return l.print(l.c, cmd, tasks)
}

func (c *cli) svcInspect() *cobra.Command {
	var people bool
	cmd := &cobra.Command{Use: "inspect SERVICE [SERVICE...]", Short: "Display detailed information on services", Args: atLeast(1),
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			svcs, err := c.services(cmd.Context(), args...)
			if err != nil {
				return err
			}
			type full struct {
				serviceJSON
				Faults []nodeFault  `json:"faults,omitempty"` // what nodes can't do for it now
				Kernel []nodeKernel `json:"kernel"`           // read from each live node now
			}
			all, nets, err := c.networks(cmd.Context())
			if err != nil {
				return err
			}
			if people {
				for i, s := range svcs {
					if i > 0 {
						fmt.Fprintln(c.out)
					}
					if err := prettyService(c.out, s, nets); err != nil {
						return err
					}
				}
				return nil
			}
			js, err := each(svcs, func(s *shoalv1.Service) (full, error) {
				v, err := toServiceJSON(s, nets)
				if err != nil {
					return full{}, err
				}
				k, err := c.kernel(cmd.Context(), s.Id, nets)
				return full{v, nodeFaults(s.Faults), k}, err
			})
			if err != nil {
				return err
			}
			return inspected(c, cmd, js, func(i int) (object, error) { return dockerService(svcs[i], all) })
		}}
	c.inspectFlags(cmd)
	cmd.Flags().BoolVar(&people, "pretty", false, "print the information in a human friendly format")
	return cmd
}

func (c *cli) svcScale() *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "scale SERVICE=REPLICAS [SERVICE=REPLICAS...]", Short: "Scale services", Args: atLeast(1),
		Example:           "  shoal svc scale web=5\n  shoal svc scale web=0 db=1",
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			type change struct {
				ref string
				n   int32
			}
			var changes []change
			for _, a := range args {
				ref, v, ok := strings.Cut(a, "=")
				n, err := strconv.ParseInt(v, 10, 32)
				if !ok || err != nil || ref == "" {
					return usageError(cmd, fmt.Errorf("%q: want SERVICE=REPLICAS, like web=5", a))
				}
				changes = append(changes, change{ref, int32(n)})
			}
			var scaled []*shoalv1.Service
			for _, ch := range changes {
				svc, err := c.api().UpdateService(cmd.Context(), &shoalv1.UpdateServiceRequest{Ref: ch.ref, Replicas: &ch.n})
				if err != nil {
					return err
				}
				fmt.Fprintf(c.out, "%s scaled to %d\n", ch.ref, ch.n)
				scaled = append(scaled, svc)
			}
			return c.convergeAll(cmd.Context(), scaled, detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

func (c *cli) svcRm() *cobra.Command {
	return &cobra.Command{Use: "rm SERVICE [SERVICE...]", Short: "Remove services", Aliases: []string{"remove"}, Args: atLeast(1),
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.forEach(args, func(ref string) error {
				return c.api().RemoveService(cmd.Context(), ref)
			})
		}}
}
