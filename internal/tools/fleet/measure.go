package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// deploying bounds how many networks get their services at the same time.
const deploying = 10

func row(what, format string, args ...any) {
	fmt.Printf("| %s | %s |\n", what, fmt.Sprintf(format, args...))
}

func measure(ctx context.Context, o options) (err error) {
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("/dev/shm", "fleet-"); err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(o.dir) }()
	}
	c := &cluster{options: o}
	defer func() {
		// Ends the profile of a step that failed, unless the agents are too busy to answer.
		done := make(chan struct{})
		go func() {
			defer close(done)
			_ = c.profile("exit")
		}()
		select {
		case <-done:
		case <-time.After(5 * time.Second):
		}
		for _, p := range c.procs {
			p.kill()
		}
	}()
	fmt.Printf("| %d nodes, %d services, %d tasks, %d networks | |\n|---|---|\n", o.nodes, o.services, o.services*o.replicas, c.networks())
	began := time.Now()
	if err := c.form(ctx); err != nil {
		return err
	}
	row("all agents have started and joined", "%.0f s", time.Since(began).Seconds())
	for _, step := range []struct {
		name string
		run  func(context.Context) error
	}{
		{"empty", func(ctx context.Context) error { return c.oneMore(ctx, "first", 0) }},
		{"fill", c.fill},
		{"idle", c.rest},
		{"full", func(ctx context.Context) error { return c.oneMore(ctx, "last", o.services) }},
		{"change", c.changes},
		{"pause", c.pause},
		{"rack", c.loseRack},
		{"pause", c.pause},
		{"leader", c.loseLeader},
		{"end", c.wait},
	} {
		if _, err := c.listNodes(ctx); err != nil {
			return err
		}
		if err := c.profile(step.name); err != nil {
			return err
		}
		if err := step.run(ctx); err != nil {
			return fmt.Errorf("step %s: %w", step.name, err)
		}
	}
	return nil
}

func (c *cluster) networks() int { return (c.services + c.perNetwork - 1) / c.perNetwork }

// servicesOn returns the names of a network's services.
func (c *cluster) servicesOn(network int) (names []string) {
	for i := network * c.perNetwork; i < min(c.services, (network+1)*c.perNetwork); i++ {
		names = append(names, fmt.Sprintf("s%d", i))
	}
	return names
}

// meter measures what processes use from now on.
func meter(ps ...*process) func() (cpuSeconds, cores float64, mb int) {
	began := time.Now()
	before, _ := usage(ps...)
	return func() (float64, float64, int) {
		after, mb := usage(ps...)
		return after - before, (after - before) / time.Since(began).Seconds(), mb
	}
}

// fill deploys the networks with their services.
func (c *cluster) fill(ctx context.Context) error {
	began, leader, all := time.Now(), meter(c.leader), meter(c.procs...)
	err := each(c.networks(), min(deploying, 1+c.nodes/10), func(i int) error {
		if i%100 == 0 {
			say("%d services", i*c.perNetwork)
		}
		network, names := fmt.Sprintf("net%d", i), c.servicesOn(i)
		if err := c.createNetwork(ctx, network, len(names)*(c.replicas+1), i); err != nil {
			return err
		}
		err := each(len(names), len(names), func(k int) error {
			if k == 0 && i >= c.networks()-c.published {
				return c.createService(ctx, names[k], network, c.replicas, &shoalv1.Port{Target: 80, Protocol: spec.TCP, Mode: spec.PortIngress})
			}
			return c.createService(ctx, names[k], network, c.replicas)
		})
		if err != nil {
			return err
		}
		return until(ctx, time.Second/2, func() (string, error) { return c.missing(ctx, names...) })
	})
	if err == nil {
		err = until(ctx, time.Second, func() (string, error) { return c.missing(ctx) })
	}
	if err != nil {
		return err
	}
	took := time.Since(began)
	_, cores, mb := leader()
	cpu, _, _ := all()
	_, lost, err := c.verify(ctx)
	row("then all services are created and run", "%.0f s, %.0f s of CPU in all; %d tasks were started again", took.Seconds(), cpu, lost)
	row("the leader meanwhile", "%.2f cores, %d MB", cores, mb)
	return err
}

// rest measures the cluster while nothing changes.
func (c *cluster) rest(ctx context.Context) error {
	tasks, err := c.ctl.ListTasks(ctx, &shoalv1.ListTasksRequest{Node: fmt.Sprintf("n%d", alone)})
	if err != nil {
		return err
	}
	sleep.For(ctx, c.idle/3)
	leader, worker, others := meter(c.leader), meter(c.procs[managers]), meter(c.procs[alone:]...)
	sleep.For(ctx, c.idle)
	_, cores, mb := worker()
	row(fmt.Sprintf("an idle agent with %d tasks", len(tasks.Tasks)), "%.1f %% of a core, %d MB", 100*cores, mb)
	_, cores, mb = leader()
	row("the idle leader", "%.2f cores, %d MB", cores, mb)
	_, cores, mb = others()
	row(fmt.Sprintf("the %d idle agents that share processes", c.nodes-alone), "%.2f cores, %d MB", cores, mb)
	return ctx.Err()
}

// oneMore measures services with one replica, from the request until they run and all nodes follow.
func (c *cluster) oneMore(ctx context.Context, network string, at int) error {
	if err := c.createNetwork(ctx, network, 0, 0); err != nil {
		return err
	}
	var took []float64
	for i := range 11 {
		sleep.For(ctx, c.idle/100)
		began, name := time.Now(), fmt.Sprintf("%s%d", network, i)
		if err := c.createService(ctx, name, network, 1); err != nil {
			return err
		}
		if _, err := c.awaitServices(ctx, name); err != nil {
			return err
		}
		took = append(took, time.Since(began).Seconds())
	}
	slices.Sort(took)
	row(fmt.Sprintf("one more service at %d, until it runs", at), "%.3f s (median of %d; %.3f to %.3f)", took[len(took)/2], len(took), took[0], took[len(took)-1])
	return nil
}

// changes gives some services one more replica, and looks which nodes hear of it, and when.
func (c *cluster) changes(ctx context.Context) error {
	var took []float64
	private := max(1, c.networks()-c.published)
	rounds, needless := min(20, private), 0
	for i := range rounds {
		before, err := c.states(nil)
		if err != nil {
			return err
		}
		began, names := time.Now(), c.servicesOn(i*private/rounds)
		if _, err := c.ctl.UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: names[0], Replicas: new(int32(c.replicas + 1))}); err != nil {
			return err
		}
		now, err := c.awaitServices(ctx, names...)
		if err != nil {
			return err
		}
		var after map[string]nodeState
		sleep.For(ctx, c.idle/60) // for what comes late to nodes that don't need it
		if err := until(ctx, time.Second, func() (wrong string, err error) {
			after, wrong, err = c.compare(now.Services, now.Tasks)
			return wrong, err
		}); err != nil {
			return err
		}
		for node, s := range after {
			if s.Backends != nil {
				took = append(took, s.Changed.Sub(began).Seconds())
			} else if s.Heard != before[node].Heard {
				needless++
			}
		}
	}
	slices.Sort(took)
	row("a new replica, from the request until it is in the virtual IP of a node that needs it", "median %.2f s, p99 %.2f s (%d changes, %d nodes)", took[len(took)/2], took[len(took)*99/100], rounds, len(took))
	row("other nodes that got an assignment or an endpoint meanwhile", "%d", needless)
	return nil
}

// pause lets the next step begin with a cluster at rest.
func (c *cluster) pause(ctx context.Context) error {
	defer sleep.For(ctx, c.idle/3)
	return c.collect()
}

func (c *cluster) loseRack(ctx context.Context) error {
	hit, err := c.servicesOf(ctx, c.procs[alone])
	if err != nil {
		return err
	}
	began, leader := time.Now(), meter(c.leader)
	if err := c.lose(ctx, c.procs[alone]); err != nil {
		return err
	}
	down := 0
	if err := until(ctx, 2*time.Second, func() (_ string, err error) {
		if down, err = c.listNodes(ctx); down < c.rack {
			return fmt.Sprintf("%d nodes are down", down), err
		}
		return c.missing(ctx, hit...)
	}); err != nil {
		return err
	}
	took := time.Since(began)
	_, cores, _ := leader()
	last, lost, err := c.verify(ctx)
	row(fmt.Sprintf("%d nodes are lost, until their tasks run elsewhere and every virtual IP is right", c.rack),
		"%.0f s; %d nodes down, %d tasks replaced; the leader used %.2f cores", max(took, last.Sub(began)).Seconds(), down, lost, cores)
	return err
}

func (c *cluster) loseLeader(ctx context.Context) error {
	began := time.Now()
	if err := c.lose(ctx, c.leader); err != nil {
		return err
	}
	c.ctl = c.client(c.procs[0])
	if err := c.createService(ctx, "after", "last", 1); err != nil {
		return err
	}
	accepted := time.Since(began)
	if _, err := c.awaitServices(ctx, "after"); err != nil {
		return err
	}
	ran := time.Since(began)
	sleep.For(ctx, c.idle) // for the other nodes to connect to the new leader
	down, err := c.listNodes(ctx)
	if err != nil {
		return err
	}
	row("the leader's machine is lost, until another has accepted a new service", "%.1f s; it runs after %.1f s; %d nodes down", accepted.Seconds(), ran.Seconds(), down)
	_, _, err = c.verify(ctx)
	return err
}

func (c *cluster) wait(ctx context.Context) error {
	if c.hold > 0 {
		say("holding; try SHOAL_SOCKET=%s/n%d.sock shoal node ls", c.dir, c.leader.first)
		sleep.For(ctx, c.hold)
	}
	return nil
}
