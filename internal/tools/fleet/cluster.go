package main

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	managers = 3
	alone    = managers + 1 // nodes with a process of their own
	crewSize = 120          // more would wait for seconds while their garbage is collected
	patience = 10 * time.Minute
)

// cluster is the running fleet.
type cluster struct {
	options
	procs  []*process // managers, one worker, the rack, the rest
	leader *process
	ctl    rpc.ControlClient
	names  map[string]string // of nodes, by ID
}

func (c *cluster) client(p *process) rpc.ControlClient {
	return rpc.NewControlClient(peer.UnixClient(filepath.Join(c.dir, fmt.Sprintf("n%d.sock", p.first))), "http://shoal", connect.WithAcceptCompression("gzip", nil, nil))
}

// form starts the agents, and has them join.
func (c *cluster) form(ctx context.Context) error {
	for first, count := 1, 1; first <= c.nodes; first += count {
		switch {
		case first == alone+1:
			count = c.rack
		case first > alone:
			count = min(crewSize, c.nodes+1-first)
		}
		p, err := startProcess(ctx, c.options, first, count)
		if err != nil {
			return err
		}
		c.procs = append(c.procs, p)
	}
	c.leader, c.ctl = c.procs[0], c.client(c.procs[0])
	if _, err := c.leader.ask(order{Init: true}); err != nil {
		return err
	}
	if err := c.profile("join"); err != nil {
		return err
	}
	for _, p := range c.procs[1:] {
		role := spec.RoleWorker
		if p.first <= managers {
			role = spec.RoleManager
		}
		token, err := c.ctl.ShowToken(ctx, &shoalv1.ShowTokenRequest{Role: role})
		if err != nil {
			return err
		}
		if _, err := p.ask(order{Join: token.Token}); err != nil {
			return err
		}
		say("%d nodes", p.first+p.count-1)
	}
	return nil
}

// listNodes finds the leader, and returns how many nodes are down.
func (c *cluster) listNodes(ctx context.Context) (down int, err error) {
	resp, err := c.ctl.ListNodes(ctx, &shoalv1.ListNodesRequest{})
	if err != nil {
		return 0, err
	}
	c.names = map[string]string{}
	for _, n := range resp.Nodes {
		if c.names[n.Id] = n.Name; n.Status == spec.NodeDown {
			down++
		}
		for _, p := range c.procs {
			if n.Leader && n.Name == fmt.Sprintf("n%d", p.first) {
				c.leader, c.ctl = p, c.client(p)
			}
		}
	}
	return down, nil
}

// lose takes a crew's machines off the network, and kills their agents.
func (c *cluster) lose(ctx context.Context, p *process) error {
	c.procs = slices.DeleteFunc(c.procs, func(o *process) bool { return o == p })
	defer p.kill()
	return p.addresses(ctx, "del")
}

// profile begins the profiles of a step.
func (c *cluster) profile(step string) error {
	if c.profiles == "" {
		return nil
	}
	return each(len(c.procs), len(c.procs), func(i int) error {
		_, err := c.procs[i].ask(order{Profile: filepath.Join(c.profiles, fmt.Sprintf("%s-n%d", step, c.procs[i].first))})
		return err
	})
}

// collect has the crews collect the garbage of earlier steps. That stalls all agents of a crew for
// seconds, which no machine with one agent knows.
func (c *cluster) collect() error {
	for _, p := range c.procs {
		if p.count == 1 {
			continue
		}
		if _, err := p.ask(order{Collect: true}); err != nil {
			return err
		}
	}
	return nil
}

// states returns the state of all living nodes, with the backends of some.
func (c *cluster) states(backends map[string]bool) (map[string]nodeState, error) {
	out := map[string]nodeState{}
	for _, p := range c.procs {
		a, err := p.ask(order{Backends: backends})
		if err != nil {
			return nil, err
		}
		maps.Copy(out, a.Nodes)
	}
	return out, nil
}

func (c *cluster) createNetwork(ctx context.Context, name string, addresses int, number int) error {
	req := &shoalv1.CreateNetworkRequest{Name: name}
	if addresses > 200 { // the default subnet has 253
		req.Subnets = []string{fmt.Sprintf("%d.%d.0.0/16", 11+number>>8, number&255)}
	}
	_, err := c.ctl.CreateNetwork(ctx, req)
	return err
}

func (c *cluster) createService(ctx context.Context, name, network string, replicas int, ports ...*shoalv1.Port) error {
	_, err := c.ctl.CreateService(ctx, &shoalv1.CreateServiceRequest{Spec: &shoalv1.ServiceSpec{
		Name: name, Replicas: int32(replicas), Ports: ports, Task: &shoalv1.TaskSpec{Command: []string{"/bin/true"}}, Networks: []*shoalv1.NetworkAttachment{{Network: network}}}})
	return err
}

// awaitServices waits as the command line does: until all replicas run, and all nodes follow.
func (c *cluster) awaitServices(ctx context.Context, names ...string) (*shoalv1.WatchResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	stream, err := c.ctl.Watch(ctx, &shoalv1.WatchRequest{Services: names})
	if err != nil {
		return nil, err
	}
	defer stream.Close()
	defer cancel() // before Close, which reads to the end
	for stream.Receive() {
		if !slices.ContainsFunc(stream.Msg().Services, func(s *shoalv1.Service) bool { return s.Running != s.Desired || len(s.Behind) > 0 }) {
			return stream.Msg(), nil
		}
	}
	if connect.CodeOf(stream.Err()) == connect.CodeUnavailable && sleep.For(ctx, time.Second) {
		say("watching again: %v", stream.Err())
		return c.awaitServices(ctx, names...)
	}
	return nil, fmt.Errorf("service %s does not run: %w", names[0], stream.Err())
}

// until calls wrong until it returns nothing.
func until(ctx context.Context, every time.Duration, wrong func() (string, error)) error {
	for end := time.Now().Add(patience); ; {
		what, err := wrong()
		if err != nil || what == "" {
			return err
		}
		if time.Now().After(end) || !sleep.For(ctx, every) {
			return fmt.Errorf("gave up: %s", what)
		}
	}
}

// missing tells how many replicas of some services, or of all, don't run.
func (c *cluster) missing(ctx context.Context, services ...string) (string, error) {
	resp, err := c.ctl.ListServices(ctx, &shoalv1.ListServicesRequest{Refs: services})
	if err != nil {
		return "", err
	}
	n := int32(0)
	for _, s := range resp.Services {
		n += max(0, s.Desired-s.Running)
	}
	if n == 0 {
		return "", nil
	}
	return fmt.Sprintf("%d replicas don't run", n), nil
}

// servicesOf returns the IDs of the services that have a task on a crew's nodes.
func (c *cluster) servicesOf(ctx context.Context, p *process) (ids []string, err error) {
	for i := range p.count {
		resp, err := c.ctl.ListTasks(ctx, &shoalv1.ListTasksRequest{Node: fmt.Sprintf("n%d", p.first+i)})
		if err != nil {
			return nil, err
		}
		for _, w := range resp.Tasks {
			t, err := api.ToTask(w)
			if err != nil {
				return nil, err
			}
			ids = append(ids, t.Service)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}

// expected returns the backends that each node must have for the virtual IPs of some services,
// which are all that are on their networks.
func (c *cluster) expected(services []*shoalv1.Service, tasks []*shoalv1.Task) (map[string]map[netip.Addr][]netip.Addr, error) {
	replicas, hosts := map[string][]netip.Addr{}, map[string]map[string]bool{}
	for _, w := range tasks {
		t, err := api.ToTask(w)
		if err != nil {
			return nil, err
		}
		if a := t.Attachments[0]; t.Live() && t.Node != "" {
			if replicas[t.Service] = append(replicas[t.Service], a.Addrs...); hosts[a.Network] == nil {
				hosts[a.Network] = map[string]bool{}
			}
			hosts[a.Network][c.names[t.Node]] = true
		}
	}
	out := map[string]map[netip.Addr][]netip.Addr{}
	for _, w := range services {
		s, err := api.ToService(w)
		if err != nil {
			return nil, err
		}
		slices.SortFunc(replicas[s.ID], netip.Addr.Compare)
		nodes := maps.Keys(hosts[s.VIPs[0].Network])
		if s.Ingress != "" {
			nodes = maps.Values(c.names)
		}
		for node := range nodes {
			if out[node] == nil {
				out[node] = map[netip.Addr][]netip.Addr{}
			}
			out[node][s.VIPs[0].Addrs[0]] = replicas[s.ID]
		}
	}
	return out, nil
}

// compare returns the state of all nodes, of which those with Backends need the services, and
// tells which virtual IPs are wrong.
func (c *cluster) compare(services []*shoalv1.Service, tasks []*shoalv1.Task) (have map[string]nodeState, wrong string, err error) {
	want, err := c.expected(services, tasks)
	if err != nil {
		return nil, "", err
	}
	nodes := map[string]bool{}
	for node := range want {
		nodes[node] = true
	}
	have, err = c.states(nodes)
	n := 0
	for node, s := range have {
		for vip, backends := range want[node] {
			if !slices.Equal(s.Backends[vip], backends) {
				n++
				wrong = fmt.Sprintf("%d virtual IPs are wrong: on %s, %s leads to %v, not to %v", n, node, vip, s.Backends[vip], backends)
			}
		}
	}
	return have, wrong, err
}

// verify waits until every virtual IP on every node leads to exactly the replicas that run. It
// returns when the last one changed, and how many tasks were lost so far.
func (c *cluster) verify(ctx context.Context) (last time.Time, lost int, err error) {
	err = until(ctx, 2*time.Second, func() (string, error) {
		services, err := c.ctl.ListServices(ctx, &shoalv1.ListServicesRequest{})
		if err != nil {
			return "", err
		}
		var tasks []*shoalv1.Task
		for node := range c.names {
			of, err := c.ctl.ListTasks(ctx, &shoalv1.ListTasksRequest{Node: node, All: true})
			if err != nil {
				return "", err
			}
			tasks = append(tasks, of.Tasks...)
		}
		lost = len(tasks)
		for _, s := range services.Services {
			lost -= int(s.Desired)
		}
		have, wrong, err := c.compare(services.Services, tasks)
		for _, s := range have {
			if s.Changed.After(last) {
				last = s.Changed
			}
		}
		return wrong, err
	})
	return last, lost, err
}
