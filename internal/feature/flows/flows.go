package flows

import (
	"cmp"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Reader reads the flows in a network's namespace on a node.
type Reader interface {
	Flows(netns string) ([]*shoalv1.Flow, error)
}

// Cluster is what flows are named by.
type Cluster struct {
	Tasks    []*shoalv1.Task
	Services []*shoalv1.Service
	Networks []*shoalv1.Network
	ByTask   bool // each replica for itself
}

// Row is the connections from one service, task or address to one port of another.
type Row struct {
	Source      string `json:"source"`
	Destination string `json:"destination"`
	Port        uint32 `json:"port,omitempty"` // that the program listens on
	Protocol    string `json:"protocol"`
	Network     string `json:"network"`
	Connections uint64 `json:"connections"` // that are tracked now
	Refused     uint64 `json:"refused"`     // packets in the last hour
	// Failed counts the connections that nodes have seen fail, and Failure says how the last one did. Failing is set
	// while doctor warns of them.
	Failed  uint64 `json:"failed,omitempty"`
	Failure string `json:"failure,omitempty"`
	Failing bool   `json:"failing,omitempty"`
}

// Names are what a filter can choose a row by.
func (r Row) Names() []string { return []string{r.Source, r.Destination, r.Network} }

// Proxy is the source of the connections of the proxy that serves routes.
const Proxy = "(proxy)"

// place is an address on a network.
type place struct{ network, addr string }

// end is who has an address.
type end struct{ name, node string }

// Sum adds up what the nodes, by their IDs, have told.
func Sum(c Cluster, told map[string][]*shoalv1.Flow) []Row {
	ends, networks := map[place]end{}, map[string]string{}
	for _, n := range c.Networks {
		networks[n.Id] = n.Name
	}
	services := map[string]string{}
	for _, s := range c.Services {
		services[s.Id] = s.GetSpec().GetName()
		for _, v := range s.Vips {
			for _, a := range v.Addrs {
				ends[place{v.Network, a}] = end{name: services[s.Id]}
			}
		}
		for _, server := range s.GetOutside().GetServers() {
			for _, on := range server.GetStandIns() {
				ends[place{on.GetNetwork(), on.GetAddr()}] = end{name: services[s.Id]}
			}
		}
	}
	for _, t := range c.Tasks {
		for _, a := range t.Attachments {
			name := services[cmp.Or(t.GetService(), a.GetService())]
			if name == "" || c.ByTask {
				name = strings.TrimSuffix(t.GetName(), "."+t.GetId())
			}
			for _, addr := range a.Addrs {
				p := place{a.Network, addr}
				if _, ok := ends[p]; !ok || !client.Ended(t) { // else it is another's by now
					ends[p] = end{name, t.Node}
				}
			}
		}
	}
	rows := map[Row]*Row{}
	for node, fs := range told {
		for _, f := range fs {
			src, inside := ends[place{f.Network, f.Src}]
			dst, known := ends[place{f.Network, f.Server}]
			// Both nodes of a connection track it. The client's counts, or the server's if the
			// client is outside.
			if at := src.node; f.Refused == 0 && (inside && at != node || !inside && known && dst.node != "" && dst.node != node) {
				continue
			}
			if f.Src == reserved.ProxyAddr.String() || f.Src == reserved.ProxyAddr6.String() {
				src.name = Proxy
			}
			k := Row{Source: cmp.Or(src.name, f.Src), Destination: cmp.Or(dst.name, f.Server), Port: f.Port, Protocol: f.Protocol, Network: cmp.Or(networks[f.Network], f.Network)}
			r := rows[k]
			if r == nil {
				r = &Row{}
				*r = k
				rows[k] = r
			}
			r.Connections += f.Connections
			r.Refused += f.Refused
		}
	}
	out := make([]Row, 0, len(rows))
	for _, r := range rows {
		out = append(out, *r)
	}
	slices.SortFunc(out, byNames)
	return out
}

func byNames(a, b Row) int {
	return cmp.Or(strings.Compare(a.Network, b.Network), strings.Compare(a.Source, b.Source), strings.Compare(a.Destination, b.Destination),
		cmp.Compare(a.Port, b.Port), strings.Compare(a.Protocol, b.Protocol))
}
