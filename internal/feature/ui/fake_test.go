package ui

import (
	"context"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
)

// fake is an agent of a cluster that a test makes.
type fake struct {
	rpc.UnimplementedControlHandler
	rpc.UnimplementedNodeHandler
	rpc.UnimplementedLocalHandler

	events chan *shoalv1.Event
	root   string // digest of the cluster's CA

	mu       sync.Mutex
	secret   string // of the managers' join token
	away     bool   // no leader responds
	role     string // of the user with a personal token; "": there is none
	nodes    []*shoalv1.NodeInfo
	networks []*shoalv1.Network
	services []*shoalv1.Service
	tasks    []*shoalv1.Task
	checks   []*shoalv1.DoctorResponse_Check
	updates  []*shoalv1.UpdateServiceRequest
	drained  []*shoalv1.UpdateNodeRequest
	volumes  shoalv1.ListVolumesResponse
	lists    []time.Time // when whole lists of tasks were read
}

// newFake starts an agent at a socket, and returns a client for it.
func newFake(t *testing.T) (*fake, *client.Client) {
	root, err := peer.NewRoot("c", nil)
	if err != nil {
		t.Fatal(err)
	}
	f := &fake{events: make(chan *shoalv1.Event), root: root.Digest(), secret: peer.NewSecret()}
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.Handle(rpc.NewControlHandler(f, peer.CompressLarge()))
	mux.Handle(rpc.NewNodeHandler(f, peer.CompressLarge()))
	mux.Handle(rpc.NewLocalHandler(f))
	p := new(http.Protocols)
	p.SetUnencryptedHTTP2(true)
	srv := &http.Server{Handler: mux, Protocols: p}
	go func() { _ = srv.Serve(ln) }() // ends with the test
	t.Cleanup(func() { srv.Close() })
	return f, client.New(socket)
}

func (f *fake) do(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

// answer makes a response while the leader is there.
func answer[T any](f *fake, fn func() *T) (*T, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.away {
		return nil, connect.NewError(connect.CodeUnavailable, errors.New("the managers have no leader"))
	}
	return fn(), nil
}

func copies[T proto.Message](in []T) (out []T) {
	for _, m := range in {
		out = append(out, proto.CloneOf(m))
	}
	return out
}

func (f *fake) ShowToken(_ context.Context, _ *shoalv1.ShowTokenRequest) (*shoalv1.ShowTokenResponse, error) {
	return answer(f, func() *shoalv1.ShowTokenResponse {
		return &shoalv1.ShowTokenResponse{Token: peer.Token{Digest: f.root, Secret: f.secret}.String()}
	})
}

func (f *fake) ListNodes(context.Context, *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error) {
	return answer(f, func() *shoalv1.ListNodesResponse { return &shoalv1.ListNodesResponse{Nodes: copies(f.nodes)} })
}

func (f *fake) ListNetworks(context.Context, *shoalv1.ListNetworksRequest) (*shoalv1.ListNetworksResponse, error) {
	return answer(f, func() *shoalv1.ListNetworksResponse {
		return &shoalv1.ListNetworksResponse{Networks: copies(f.networks)}
	})
}

func (f *fake) ListServices(_ context.Context, req *shoalv1.ListServicesRequest) (*shoalv1.ListServicesResponse, error) {
	return answer(f, func() *shoalv1.ListServicesResponse {
		all := slices.Clone(f.services)
		if refs := req.Refs; len(refs) > 0 {
			all = slices.DeleteFunc(all, func(s *shoalv1.Service) bool {
				return !slices.Contains(refs, s.Id) && !slices.Contains(refs, s.Spec.Name)
			})
		}
		return &shoalv1.ListServicesResponse{Services: copies(all)}
	})
}

func (f *fake) ListTasks(_ context.Context, req *shoalv1.ListTasksRequest) (*shoalv1.ListTasksResponse, error) {
	return answer(f, func() *shoalv1.ListTasksResponse {
		all := slices.Clone(f.tasks)
		if s := req.Service; s != "" {
			all = slices.DeleteFunc(all, func(t *shoalv1.Task) bool { return t.Service != s })
		} else if refs := req.Refs; len(refs) > 0 {
			all = slices.DeleteFunc(all, func(t *shoalv1.Task) bool { return !slices.Contains(refs, t.Id) })
		} else {
			f.lists = append(f.lists, time.Now())
		}
		return &shoalv1.ListTasksResponse{Tasks: copies(all)}
	})
}

func (f *fake) Watch(_ context.Context, req *shoalv1.WatchRequest, stream rpc.ServerStream[shoalv1.WatchResponse]) error {
	f.mu.Lock()
	out := &shoalv1.WatchResponse{}
	for _, s := range f.services {
		if slices.Contains(req.Services, s.Id) || slices.Contains(req.Services, s.Spec.Name) {
			out.Services = append(out.Services, proto.CloneOf(s))
			for _, t := range f.tasks {
				if t.Service == s.Id {
					out.Tasks = append(out.Tasks, proto.CloneOf(t))
				}
			}
		}
	}
	for _, t := range f.tasks {
		if slices.Contains(req.Tasks, t.Id) {
			out.Tasks = append(out.Tasks, proto.CloneOf(t))
		}
	}
	f.mu.Unlock()
	return stream.Send(out)
}

func (f *fake) Events(ctx context.Context, _ *shoalv1.EventsRequest, stream rpc.ServerStream[shoalv1.Event]) error {
	if err := stream.Send(nil); err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case e := <-f.events:
			if err := stream.Send(e); err != nil {
				return err
			}
		}
	}
}

func (f *fake) UpdateService(_ context.Context, req *shoalv1.UpdateServiceRequest) (*shoalv1.UpdateServiceResponse, error) {
	return answer(f, func() *shoalv1.UpdateServiceResponse {
		f.updates = append(f.updates, proto.CloneOf(req))
		return &shoalv1.UpdateServiceResponse{Service: proto.CloneOf(f.services[0])}
	})
}

func (f *fake) UpdateNode(_ context.Context, req *shoalv1.UpdateNodeRequest) (*shoalv1.UpdateNodeResponse, error) {
	return answer(f, func() *shoalv1.UpdateNodeResponse {
		f.drained = append(f.drained, proto.CloneOf(req))
		return &shoalv1.UpdateNodeResponse{Node: proto.CloneOf(f.nodes[0])}
	})
}

func (f *fake) Info(context.Context, *shoalv1.InfoRequest) (*shoalv1.InfoResponse, error) {
	return &shoalv1.InfoResponse{Cluster: "c", Version: "v1", Node: &shoalv1.NodeInfo{Id: "n1", Name: "node1", Role: "manager"}}, nil
}

func (f *fake) Doctor(context.Context, *shoalv1.DoctorRequest) (*shoalv1.DoctorResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &shoalv1.DoctorResponse{Checks: copies(f.checks)}, nil
}

// CheckChanges answers as if each service had three replicas, and no node had room.
func (f *fake) CheckChanges(_ context.Context, req *shoalv1.CheckChangesRequest) (*shoalv1.CheckChangesResponse, error) {
	effects := &shoalv1.Effects{Starts: req.GetChanges()[0].GetRequest().GetReplicas() - 3, Tasks: map[string]string{"t1": "stuck: no suitable node"}}
	return &shoalv1.CheckChangesResponse{Results: []*shoalv1.CheckChangesResponse_Result{{Effects: effects}}}, nil
}
