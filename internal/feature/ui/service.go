package ui

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	shellquote "github.com/kballard/go-shellquote"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/ui/problems"
)

// maxKernels bounds the nodes that read their load balancers for one answer. A search finds the
// others.
const maxKernels = 100

func (s *Server) serviceByID(ctx context.Context, id string) (*shoalv1.Service, error) {
	all, err := s.cfg.Client.Services(ctx, id)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(v *shoalv1.Service) bool { return v.Id == id }); i >= 0 {
		return all[i], nil
	}
	return nil, connect.NewError(connect.CodeNotFound, errors.New("this service was removed"))
}

// serviceDetail is what a service's page shows besides the live state.
type serviceDetail struct {
	VIPs        map[string][]string `json:"vips"` // by network ID
	Image       string              `json:"image,omitempty"`
	Args        string              `json:"args"`
	Previous    bool                `json:"previous"` // it can be rolled back
	Spec        []setting           `json:"spec"`
	MayChange   bool                `json:"mayChange"`
	MayReadLogs bool                `json:"mayReadLogs"`
}

// service answers with a serviceDetail.
func (s *Server) service(w http.ResponseWriter, r *http.Request, ses *session) error {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	svc, err := s.serviceByID(ctx, r.PathValue("id"))
	if err != nil {
		return err
	}
	task := svc.GetSpec().GetTask()
	d := serviceDetail{VIPs: map[string][]string{}, Previous: svc.PreviousSpec != nil, Spec: settings(svc)}
	d.MayReadLogs = s.mayReadLogs(svc)
	d.MayChange = d.MayReadLogs && s.describe(ses).Scope == Full
	args := task.GetCommand()
	if d.Image, _, _ = strings.Cut(familiar(task.GetContainer().GetImage()), "@"); d.Image == "" && len(args) > 0 {
		args = args[1:] // the program stays
	}
	d.Args = shellquote.Join(args...)
	for _, v := range svc.Vips {
		d.VIPs[v.Network] = v.Addrs
	}
	return reply(w, d)
}

type backend struct {
	Addr   string `json:"addr"`
	Task   string `json:"task,omitempty"`
	Weight int32  `json:"weight"` // 0: it drains
}

// balancer is a virtual IP as the kernels of some nodes have it.
type balancer struct {
	Nodes    []string  `json:"nodes"`
	Network  string    `json:"network"` // ID
	VIP      string    `json:"vip"`
	Open     bool      `json:"open"`
	Backends []backend `json:"backends"`
}

// kernels are the load balancers of a service. Nodes that agree share an entry.
type kernels struct {
	Balancers []*balancer `json:"balancers"`
	Listens   bool        `json:"listens"` // a replica listens, or has listened
	Unasked   int         `json:"unasked"`
	Missing   []string    `json:"missing,omitempty"`
}

// backends answers with a service's kernels, of the nodes whose names contain the parameter node.
func (s *Server) backends(w http.ResponseWriter, r *http.Request, _ *session) error {
	c, id, find := s.cfg.Client, r.PathValue("id"), strings.ToLower(r.URL.Query().Get("node"))
	k, err := s.kernels.get(s.ctx, id+" "+find, func(ctx context.Context) (*kernels, time.Duration, error) {
		tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: id})
		if err != nil {
			return nil, 0, err
		}
		nodes, names, err := c.Nodes(ctx)
		if err != nil {
			return nil, 0, err
		}
		nodes = slices.DeleteFunc(nodes, func(n *shoalv1.NodeInfo) bool { return !strings.Contains(strings.ToLower(n.Name), find) })
		return s.readKernels(ctx, id, nodes, names, tasks), time.Duration(min(len(nodes), maxKernels)) * perNode, nil
	})
	if err != nil {
		return err
	}
	return reply(w, k)
}

// readKernels asks the nodes with the most replicas first.
func (s *Server) readKernels(ctx context.Context, service string, nodes []*shoalv1.NodeInfo, names client.Names, tasks []*shoalv1.Task) *kernels {
	owners, replicas := map[string]string{}, map[string]int{}
	for _, t := range tasks {
		replicas[t.Node]++
		for _, a := range t.Attachments {
			for _, addr := range a.Addrs {
				owners[a.Network+" "+addr] = problems.ReplicaName(t, names)
			}
		}
	}
	slices.SortFunc(nodes, func(a, b *shoalv1.NodeInfo) int {
		return cmp.Or(cmp.Compare(replicas[b.Id], replicas[a.Id]), cmp.Compare(a.Name, b.Name))
	})
	k := &kernels{Balancers: []*balancer{}, Unasked: max(0, len(nodes)-maxKernels)}
	k.Listens = slices.ContainsFunc(tasks, func(t *shoalv1.Task) bool { return problems.Wanted(t) && t.GetStatus().GetListened() })
	alike := map[string]*balancer{}
	took := func(n *shoalv1.NodeInfo, resp *shoalv1.KernelResponse) {
		for _, server := range resp.Servers {
			b := balancer{Network: server.Network, VIP: server.Vip, Open: server.Open, Backends: []backend{}}
			for _, x := range server.Backends {
				b.Backends = append(b.Backends, backend{x.Addr, owners[server.Network+" "+x.Addr], x.Weight})
			}
			slices.SortFunc(b.Backends, func(a, b backend) int { return cmp.Or(cmp.Compare(a.Task, b.Task), cmp.Compare(a.Addr, b.Addr)) })
			content := fmt.Sprint(b)
			if alike[content] == nil {
				alike[content] = &b
				k.Balancers = append(k.Balancers, &b)
			}
			alike[content].Nodes = append(alike[content].Nodes, n.Name)
		}
	}
	k.Missing = askNodes(ctx, nodes[:len(nodes)-k.Unasked], &shoalv1.KernelRequest{Service: service}, s.cfg.Client.Node.Kernel, took)
	for _, b := range k.Balancers {
		slices.Sort(b.Nodes)
	}
	slices.SortFunc(k.Balancers, func(a, b *balancer) int { return cmp.Or(cmp.Compare(a.VIP, b.VIP), slices.Compare(a.Nodes, b.Nodes)) })
	return k
}
