package onleader

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/backends"
	"github.com/shoalnet/shoal/spec"
)

// scene is a service whose commands take effect at once.
type scene struct {
	*testing.T
	memory
	v      spec.Service
	now    time.Time
	answer answer
	down   string // the address of a server
	behind bool
	serves bool // a replica does
}

// after lets time pass, takes one look, and compares the outcome.
func (s *scene) after(d time.Duration, want string) {
	s.Helper()
	s.now = s.now.Add(d)
	next := s.next(s.v, facts{
		answer: func(string) (answer, bool) { return s.answer, true },
		check: func(at netip.AddrPort) (backends.Verdict, bool) {
			return backends.Verdict{Up: at.Addr().String() != s.down}, true
		},
		refuse:   func(at netip.AddrPort) error { return spec.CheckBackendAddr(at.Addr()) },
		followed: func() bool { return !s.behind }, replicaServes: func() bool { return s.serves },
	}, s.now)
	s.v.Outside = &next
	var got []string
	for _, x := range next.Servers {
		got = append(got, strings.TrimSpace(fmt.Sprint(x.Addr.As4()[3], " ", x.Health, " ", x.Leaving)))
	}
	for _, f := range next.Failed {
		got = append(got, f.Message)
	}
	if next.KeepsReplicas {
		got = append(got, "keeps")
	}
	if text := strings.Join(got, ", "); text != want {
		s.Fatalf("got %q, want %q", text, want)
	}
}

func (s *scene) resolves(addrs ...string) {
	s.answer = answer{}
	for _, a := range addrs {
		s.answer.addrs = append(s.answer.addrs, netip.MustParseAddr(a))
	}
}

func newScene(t *testing.T, o spec.Outside, backends ...string) *scene {
	return &scene{T: t, now: time.Unix(1, 0), v: spec.Service{Spec: spec.ServiceSpec{Backends: backends}, Outside: &o}}
}

func TestNameIsFollowed(t *testing.T) {
	s := newScene(t, spec.Outside{}, "db:1")
	s.resolves("192.0.2.7", "127.0.0.1")
	s.after(0, "7 up")
	s.answer = answer{why: "no such host"}
	s.after(time.Hour, "7 up, no such host")
	s.resolves("127.0.0.1")
	s.after(time.Hour, "7 up, 127.0.0.1 is a loopback address")
	s.resolves("192.0.2.8")
	s.after(0, "7 up replaced, 8 up")
	s.after(0, "7 up draining, 8 up")
	s.after(0, "7 up draining, 8 up")
	s.after(spec.DefaultStopGrace, "8 up")

	// An address that the name has lost doesn't serve for ever, and one that returns stays.
	s.resolves("192.0.2.9")
	s.down = "192.0.2.9"
	s.after(0, "8 up replaced, 9 down")
	s.after(spec.DefaultStopGrace, "8 up draining, 9 down")
	s.resolves("192.0.2.8", "192.0.2.9")
	s.after(time.Hour, "8 up, 9 down")
}

func TestManyAddressesKeepTheKnownOnes(t *testing.T) {
	s := newScene(t, spec.Outside{}, "db:1")
	var addrs, want []string
	for i := 100; i < 100+spec.MaxBackendAddrs; i++ {
		addrs, want = append(addrs, fmt.Sprint("192.0.2.", i)), append(want, fmt.Sprint(i, " up"))
	}
	s.resolves(addrs...)
	s.after(0, strings.Join(want, ", "))
	s.resolves(append([]string{"192.0.2.1"}, addrs...)...)
	s.after(0, strings.Join(want, ", "))
}

func TestHandoversWaitForTheSuccessor(t *testing.T) {
	server := spec.OutsideServer{Backend: "192.0.2.7:1", Addr: netip.MustParseAddr("192.0.2.7"), Port: 1}
	s := newScene(t, spec.Outside{Servers: []spec.OutsideServer{server}, KeepsReplicas: true}, server.Backend)
	s.down, s.behind = "192.0.2.7", true
	s.after(0, "7 down, keeps")
	s.down = ""
	s.after(time.Hour, "7 up, keeps")
	s.after(0, "7 up, keeps")
	s.after(followWait, "7 up")

	server.Leaving = spec.BackendReplaced
	s = newScene(t, spec.Outside{Servers: []spec.OutsideServer{server}})
	s.after(0, "7 up replaced")
	s.after(time.Hour, "7 up replaced")
	s.serves = true
	s.after(0, "7 up draining")
	s.after(0, "7 up draining")
	s.after(spec.DefaultStopGrace, "")
}
