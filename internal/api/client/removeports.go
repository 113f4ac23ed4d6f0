package client

import (
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// WithoutPorts are the published ports of a service that rm does not name. See
// [Edit.RemovePorts].
func WithoutPorts(svc *shoalv1.Service, rm []string) ([]*shoalv1.Port, error) {
	var all []numberedPort
	for i, w := range svc.Spec.Ports {
		p := numberedPort{w, w.Published}
		if i < len(svc.Ports) {
			p.number = svc.Ports[i].Published
		}
		all = append(all, p)
	}
	gone := map[*shoalv1.Port]bool{}
	for _, text := range rm {
		ps, err := ParsePublish(text, spec.PortIngress)
		if err != nil {
			return nil, err
		}
		other, _ := ParsePublish(text, spec.PortLocal) // it differs unless the text has a mode
		for i, p := range ps {
			name := portName{Port: p, hasMode: other[i].Mode == p.Mode, bare: !strings.ContainsAny(text, ":=")}
			for _, w := range name.among(all) {
				gone[w.Port] = true
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(svc.Spec.Ports), func(w *shoalv1.Port) bool { return gone[w] }), nil
}

// numberedPort is a port of a spec with its published number, which the spec lacks if the port is dynamic.
type numberedPort struct {
	*shoalv1.Port
	number uint32
}

// portName is a port as --publish-rm names it.
type portName struct {
	spec.Port
	hasMode bool
	bare    bool // it is a single number, which may also be the published one
}

// among returns the ports that have all that the name says. If some of them also have the defaults for what it leaves
// out, it returns only those.
func (n portName) among(all []numberedPort) []numberedPort {
	if n.Addr.IsUnspecified() {
		n.Addr = spec.Port{}.Addr
	}
	all = those(all, func(w numberedPort) bool { return w.GetProtocol() == n.Protocol })
	found := those(all, func(w numberedPort) bool { return w.GetTarget() == uint32(n.Target) })
	if len(found) == 0 && n.bare {
		found, n.Published = all, n.Target
	}
	narrow := func(named bool, is func(numberedPort) bool) {
		if some := those(found, is); named || len(some) > 0 {
			found = some
		}
	}
	if n.Published != 0 {
		narrow(true, func(w numberedPort) bool { return w.number == uint32(n.Published) })
	}
	if n.hasMode {
		narrow(true, n.sameMode)
	}
	if placed := n.Addr.IsValid() || n.Floating != ""; placed || n.Published != 0 {
		narrow(placed, n.samePlace)
	}
	narrow(false, n.sameMode)
	return found
}

func (n portName) sameMode(w numberedPort) bool { return w.GetMode() == n.Mode }

func (n portName) samePlace(w numberedPort) bool {
	at, _ := spec.ParseAddr(w.GetAddr()) // none: all addresses
	return at == n.Addr && w.GetFloating() == n.Floating
}

func those(ports []numberedPort, keep func(numberedPort) bool) []numberedPort {
	return slices.DeleteFunc(slices.Clone(ports), func(w numberedPort) bool { return !keep(w) })
}
