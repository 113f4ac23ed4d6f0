package names

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"testing"

	mdns "github.com/miekg/dns"
	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/plane/dns"
	"github.com/shoalnet/shoal/spec"
)

// randomView draws a View from a few networks, nodes, services and tasks.
func randomView(t *rapid.T) (*spec.View, []spec.Node) {
	v := &spec.View{Complete: true}
	var nodes []spec.Node
	has := func(what string) bool { return rapid.IntRange(0, 3).Draw(t, what) > 0 }
	for i := range 2 {
		id, name := fmt.Sprint("id", i), fmt.Sprint("node", (i+rapid.IntRange(0, 1).Draw(t, "rename")*2))
		nodes = append(nodes, spec.Node{ID: id, Name: name})
		v.Peers = append(v.Peers, spec.Peer{ID: id, Name: name, Liveness: spec.Liveness(rapid.IntRange(0, 1).Draw(t, "suspect"))})
	}
	for n := range byte(2) {
		if !has("network") {
			continue
		}
		network, addr := fmt.Sprint("net", n), func(host int) []netip.Addr {
			return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, n, byte(host)})}
		}
		v.Networks = append(v.Networks, spec.Network{ID: network, Name: network, Gateways: addr(1),
			Subnets: []netip.Prefix{netip.PrefixFrom(addr(0)[0], 24)}})
		for s := range 2 {
			service := spec.Service{ID: fmt.Sprint("s", n, s), Spec: spec.ServiceSpec{Name: fmt.Sprint("web", s),
				Networks: []spec.NetworkAttachment{{Network: network}}}}
			if has("vip") {
				service.VIPs = []spec.VIPs{{Network: network, Addrs: addr(2 + s)}}
			}
			if !has("no alias") {
				service.Spec.Networks[0].Aliases = []string{"db"}
			}
			if has("service") {
				v.Services = append(v.Services, service)
			}
			for slot := 1; slot <= 2; slot++ {
				if id := fmt.Sprint("t", n, "-", s, "-", slot); has("task") {
					v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: id, TaskName: id, Service: service.ID, Slot: slot,
						Network: network, Addrs: addr(10*slot + s), Node: nodes[rapid.IntRange(0, 1).Draw(t, "node")].ID,
						State: spec.EndpointState(rapid.IntRange(0, spec.EndpointStates-1).Draw(t, "state"))})
				}
			}
		}
	}
	v.Sort()
	return v, nodes
}

// asked is a name server with one task.
type asked struct {
	*Host
	addr string
}

func newAsked(t *testing.T) asked {
	t.Helper()
	h := NewHost(dns.Config{Log: slog.New(slog.DiscardHandler)}, nil)
	t.Cleanup(h.Close)
	pc, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Serve(Task{ID: "client", Networks: []string{"net0", "net1"}, NoForward: true}, pc, ln); err != nil {
		t.Fatal(err)
	}
	return asked{h, pc.LocalAddr().String()}
}

// answers returns what a Zone says of the names of randomView.
func (a asked) answers(t *rapid.T, z *dns.Zone) (out []string) {
	a.DNS.SetZone(z)
	for _, name := range []string{"web0", "tasks.web1", "db", "web0.net1", "web1.2", "web0.node0", "web0.node3", "t0-0-1",
		"gateway.net1.shoal", "10.0.0.10.in-addr.arpa"} {
		qtype := mdns.TypeA
		if name[0] == '1' {
			qtype = mdns.TypePTR
		}
		r, err := mdns.Exchange(new(mdns.Msg).SetQuestion(name+".", qtype), a.addr)
		if err != nil {
			t.Fatal(err)
		}
		out = append(out, name+" "+mdns.RcodeToString[r.Rcode])
		for _, rr := range r.Answer {
			out = append(out, rr.String())
		}
	}
	slices.Sort(out)
	return out
}

// TestChangesGiveTheSameAnswers: names that have passed the wire resolve as in the agent's own process, also after a
// new agent has taken over.
func TestChangesGiveTheSameAnswers(t *testing.T) {
	server := newAsked(t)
	rapid.Check(t, func(t *rapid.T) {
		var table Table
		var sender Sender
		zone := dns.NewZone(&spec.View{}, dns.ZoneOptions{})
		send := func(v *spec.View, nodes []spec.Node) {
			data, err := json.Marshal(Request{Change: sender.Next(v, nodes)})
			var req Request
			if err != nil || json.Unmarshal(data, &req) != nil {
				t.Fatalf("%s: %v", data, err)
			}
			if req.Change != nil {
				zone = table.Apply(req.Change, zone)
			}
		}
		for range 3 {
			v, nodes := randomView(t)
			send(v, nodes)
			if again := sender.Next(v, nodes); again != nil {
				t.Fatalf("the same View again gives %+v", again)
			}
			if rapid.Bool().Draw(t, "new agent") {
				sender = Sender{}
				send(&spec.View{}, nil) // it knows nothing yet
			}
			got, want := server.answers(t, zone), server.answers(t, dns.NewZone(v, dns.ZoneOptions{Nodes: nodes}))
			if !slices.Equal(got, want) {
				t.Fatalf("got  %q\nwant %q", got, want)
			}
		}
	})
}
