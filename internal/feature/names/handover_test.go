package names

import (
	"encoding/json"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/plane/dns"
	"github.com/shoalnet/shoal/internal/testkit/filled"
	"github.com/shoalnet/shoal/spec"
)

// cluster has one of each thing that a Zone is made of. Its fields have the names of their types.
type cluster struct {
	Network  spec.Network
	Peer     spec.Peer
	Node     spec.Node
	Service  spec.Service
	Endpoint spec.Endpoint
}

// handOver sends clusters to a Table, one after the other, and returns what that has in the end.
func handOver(t *testing.T, asLAN bool, clusters ...cluster) cluster {
	t.Helper()
	var sender Sender
	var table Table
	zone := dns.NewZone(&spec.View{}, dns.ZoneOptions{})
	for _, c := range clusters {
		v := &spec.View{Complete: true, Networks: []spec.Network{c.Network}, Peers: []spec.Peer{c.Peer},
			Services: []spec.Service{c.Service}, Endpoints: []spec.Endpoint{c.Endpoint}}
		if asLAN {
			v.Networks, v.LANs = nil, v.Networks
		}
		data, err := json.Marshal(Request{Change: sender.Next(v, []spec.Node{c.Node})})
		var req Request
		if err != nil || json.Unmarshal(data, &req) != nil {
			t.Fatalf("%s: %v", data, err)
		}
		if req.Change != nil {
			zone = table.Apply(req.Change, zone)
		}
	}
	got := cluster{Network: table.view.WithLANs()[0], Peer: table.view.Peers[0], Node: table.nodes[0]}
	for _, s := range table.view.AllServices().Since(nil) {
		got.Service = *s
	}
	for _, e := range table.view.AllEndpoints().Since(nil) {
		got.Endpoint = *e
	}
	return got
}

// TestAllThatNamesDependOnIsHandedOver finds the fields that package dns reads. Each must reach the name server, also
// if nothing else has changed.
func TestAllThatNamesDependOnIsHandedOver(t *testing.T) {
	// Lists compare whole values, only to find those that have changed.
	isValue := func(receiver string) bool { return receiver != "Catalog" && receiver != "Roster" }
	used := filled.Used(t, reflect.TypeFor[dns.Zone]().PkgPath(), reflect.TypeFor[spec.View]().PkgPath(), isValue)
	if !slices.Contains(used, "Network.Driver") {
		t.Fatalf("the search misses a field that only a method reads: %v", used)
	}
	whole := filled.Value[cluster]()
	whole.Peer.Liveness = spec.PeerSuspect // the only state that names depend on
	for _, field := range used {
		field = strings.Replace(field, "ServiceSpec.", "Service.Spec.", 1)
		switch of, name, _ := strings.Cut(field, "."); {
		case field == "Service.Spec": // its fields are listed too
			continue
		case of == "NameScope", of == "PrivateName", of == "VIPs", of == "NetworkAttachment": // parts of listed fields
			continue
		case of == "Allow": // read from the texts of rules
			continue
		case of == "View" && slices.Contains([]string{"Networks", "LANs", "Peers", "Services", "Catalog", "Endpoints", "Roster"}, name):
			continue
		case !filled.Field(&whole, of).IsValid():
			t.Errorf("package dns reads %s, which a Change doesn't have", field)
			continue
		}
		without := whole
		filled.Clear(&without, field)
		for _, asLAN := range []bool{false, true} {
			for _, sent := range [][]cluster{{whole}, {without, whole}, {whole, without}} {
				got := handOver(t, asLAN, sent...)
				if d := filled.Differ(filled.Field(&sent[len(sent)-1], field).Interface(), filled.Field(&got, field).Interface()); d != "" {
					t.Errorf("after %d Views, the name server has %s%s", len(sent), field, d)
				}
			}
		}
	}
}

func TestAllOfATaskIsHandedOver(t *testing.T) {
	h := &Host{docker: func(Task) netip.AddrPort { return netip.AddrPort{} }}
	if unset := filled.Unset(*h.askerOf(filled.Value[Task]())); unset != nil {
		t.Errorf("no Task sets the fields %v of an Asker", unset)
	}
	if lost := filled.LostInJSON[Task]() + filled.LostInJSON[Reply](); lost != "" {
		t.Errorf("a message loses %s", lost)
	}
}
