package onnode

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// keyedOverlay has a WireGuard device.
type keyedOverlay struct{}

func (keyedOverlay) Failed() []reconcile.ObjectStatus { return nil }
func (keyedOverlay) Seen() *overlay.State {
	return &overlay.State{PublicKeys: spec.PeerKeys{1: {Generation: 1, Port: 7948}}}
}

// echoer answers for the nodes with some numbers.
type echoer struct {
	answers []int
	sent    []netip.Addr
}

func (*echoer) Check() error { return nil }
func (*echoer) Close() error { return nil }

func (e *echoer) Send(to netip.Addr, _ uint16) error {
	e.sent = append(e.sent, to)
	return nil
}

func (e *echoer) Read(echoed func(netip.Addr, uint16)) error {
	for _, number := range e.answers {
		if slices.Contains(e.sent, spec.RouterAddr(number)) {
			echoed(spec.RouterAddr(number), 0)
		}
	}
	e.sent = nil
	return nil
}

// TestProve has node1 join node2 and node3.
func TestProve(t *testing.T) {
	unheard := []netip.Addr{spec.EncryptedAddr(2, 1).Addr(), spec.EncryptedAddr(3, 1).Addr()}
	for name, c := range map[string]struct {
		answers        []int
		unheard        []netip.Addr
		noGossip       bool
		third          func(*spec.Node)
		warning, fault string
		within         time.Duration
	}{
		"all answer":      {answers: []int{2, 3}, within: 50 * time.Millisecond},
		"one is down":     {answers: []int{2}, third: func(n *spec.Node) { n.Status = spec.NodeDown }, within: 50 * time.Millisecond},
		"one is older":    {answers: []int{2}, third: func(n *spec.Node) { n.Level-- }, within: 50 * time.Millisecond},
		"one is broken":   {answers: []int{2}, warning: "no encrypted answer from node3:", within: 2 * proofGrace},
		"ports closed":    {unheard: unheard, fault: "open 7947/udp and 7948/udp", within: 2 * proofTime},
		"dropped inside":  {fault: "accept 4789/udp on the interfaces shw0, shw1 and shwx", within: 2 * proofTime},
		"gossip's closed": {noGossip: true, fault: "open 7946/tcp, 7946/udp", within: 2 * proofTime},
	} {
		t.Run(name, func(t *testing.T) {
			bubbletest.Run(t, func(t *testing.T) {
				v := &spec.View{Self: "node1", EncryptAll: true, Encryption: spec.Encryption{Keep: 1, Use: 1, Newest: 1}}
				v.Underlay.VXLANPort = 4789
				nodes := map[string]*spec.Node{}
				for number := 1; number <= 3; number++ {
					p := spec.Peer{ID: fmt.Sprint("node", number), Name: fmt.Sprint("node", number), Number: number, GossipPort: 7946}
					if c.noGossip {
						p.Liveness = spec.PeerDead
					}
					v.Peers, nodes[p.ID] = append(v.Peers, p), &spec.Node{Status: spec.NodeReady, Encrypts: true, Level: levels.V1_2}
				}
				if c.third != nil {
					c.third(nodes["node3"])
				}
				s := New(Config{
					Joins: true, EncryptionPort: 7947, WireGuard: func() error { return nil }, Overlay: keyedOverlay{}, Changed: func() {},
					Keys: func() spec.Encryption { return v.Encryption }, View: func() *spec.View { return v },
					Unheard:    func() []netip.Addr { return c.unheard },
					OpenProber: func(string) (Prober, error) { return &echoer{answers: c.answers}, nil },
				})
				began := time.Now()
				warning, err := s.Prove(t.Context(), func(id string) *spec.Node { return nodes[id] })
				if (err != nil) != (c.fault != "") || !strings.Contains(fmt.Sprint(err), c.fault) {
					t.Errorf("error %v, want %q", err, c.fault)
				}
				if (warning != "") != (c.warning != "") || !strings.Contains(warning, c.warning) {
					t.Errorf("warning %q, want %q", warning, c.warning)
				}
				if took := time.Since(began); took > c.within {
					t.Errorf("took %s", took)
				}
				var report shoalv1.ReportRequest
				s.Report(&report)
				if report.GetEncrypts() != (err == nil) || len(report.GetEncryptionKeys()) != 1 {
					t.Errorf("reports %v", &report)
				}
			})
		})
	}
}
