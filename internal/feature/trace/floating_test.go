package trace

import (
	"context"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
)

// A trace to a floating address goes to its holder, and one from a service with an egress names the address.
func TestFloating(t *testing.T) {
	held := &shoalv1.AddressStatus{Holders: []string{"node2"}}
	c := Cluster{
		Tasks: []*shoalv1.Task{{Id: "t1", Name: "mail.1", Service: "mail", Node: "n1"}, {Id: "t2", Name: "lost.1", Service: "lost", Node: "n1"}},
		Services: []*shoalv1.Service{
			{Id: "mail", Spec: &shoalv1.ServiceSpec{Name: "mail", Egress: "old"}},
			{Id: "lost", Spec: &shoalv1.ServiceSpec{Name: "lost", Egress: "spare"}},
		},
		Nodes: []*shoalv1.NodeInfo{{Id: "n1", Name: "node1", Addr: "192.0.2.1"}, {Id: "n2", Name: "node2", Addr: "192.0.2.2"}},
		Addresses: []*shoalv1.Address{
			{Name: "public", Addrs: []string{"192.0.2.100", "2001:db8::100"}, Status: held},
			{Name: "old", Addrs: []string{"192.0.2.101"}, Status: held}, {Name: "spare", Addrs: []string{"192.0.2.102"}},
		},
		Walk: func(_ context.Context, node string, req *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
			switch {
			case node == "n2" && strings.HasSuffix(req.Dst, "100"):
				return &shoalv1.TraceResponse{End: Refused, Reason: "closed at " + req.Dst}, nil
			case req.Task == "t2" || req.Task == "t1" && version(req.Dst) == "IPv6":
				return &shoalv1.TraceResponse{End: Refused, Reason: NoEgress, Cause: &shoalv1.Cause{Code: cause.NoEgress}, Dst: req.Dst}, nil
			case req.Task == "t1":
				return &shoalv1.TraceResponse{End: Left, Src: "192.0.2.101", Dst: req.Dst}, nil
			}
			return &shoalv1.TraceResponse{End: Left, Src: "192.0.2.1", Dst: req.Dst}, nil
		},
	}
	for _, x := range [][3]string{
		{"198.51.100.7", "public:80", "refused at node2: closed at 192.0.2.100"},
		{"2001:db8:1::7", "public:80", "refused at node2: closed at 2001:db8::100"},
		{"node1", "192.0.2.100:80", "refused at node2: closed at 192.0.2.100"},
		{"198.51.100.7", "spare:80", "lost: no node holds the floating address spare"},
		{"mail.1", "198.51.100.7:25", "from the floating address old (192.0.2.101)"},
		{"mail.1", "[2001:db8:1::7]:25", "old has no IPv6 address"},
		{"lost.1", "198.51.100.7:25", "no node holds the floating address spare"},
	} {
		if r, err := Run(t.Context(), c, x[0], x[1]); err != nil || !strings.HasSuffix(r.Verdict, x[2]) {
			t.Errorf("%s to %s: %+v, %v; want %q", x[0], x[1], r, err, x[2])
		}
	}
}
