package runner

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/dns"
	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/spec"
)

const dnsPort = 53 // RFC 1035 section 4.2

// serveDNS answers at 127.0.0.11 of the task's namespace until the task is
// released.
func (r *runner) serveDNS(ctx context.Context) error {
	pc, ln, err := r.rt.DNSSockets(ctx, r.id)
	if err != nil {
		return fmt.Errorf("name server of task %s: %w", r.name(), err)
	}
	r.mu.Lock()
	r.sees()
	r.mu.Unlock()
	dctx, cancel := context.WithCancel(r.ctx)
	r.stopDNS = cancel
	r.wg.Go(func() {
		defer cancel()
		if err := r.cfg.DNS.Serve(dctx, r.asker.Load, pc, ln); err != nil && dctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
			r.log.Error("a task's name server stopped", "task", r.name(), "error", err)
		}
	})
	return nil
}

// sees sets what the task may ask for, from its attachments. Tasks.mu is held.
func (r *runner) sees() {
	t := r.task
	a := &dns.Asker{Task: t.ID, Host: r.cfg.HostAddr, Netns: r.ns, NDots: ndots(t.Spec.DNSOptions), NoForward: true}
	for _, at := range withoutIPv6(t.Spec, t.Attachments) {
		if at.Leaving != 0 {
			continue
		}
		a.Networks = append(a.Networks, at.Network)
		// A network that is not known yet has no names either: the next
		// assignment brings both.
		if n, ok := r.node.Network(at.Network); ok && n.Wired() && !n.Internal {
			a.NoForward = false
			a.IPv6 = a.IPv6 || slices.ContainsFunc(at.Addrs, netip.Addr.Is6)
		}
	}
	for _, s := range t.Spec.DNS {
		a.Upstreams = append(a.Upstreams, netip.AddrPortFrom(s, dnsPort))
	}
	links := slices.Clone(t.Spec.Links)
	for _, at := range t.Attachments {
		links = append(links, at.Links...)
	}
	for _, l := range links {
		if target, alias := spec.ParseLink(l); !strings.EqualFold(target, alias) {
			if a.Links == nil {
				a.Links = map[string]string{}
			}
			a.Links[strings.ToLower(alias)] = target
		}
	}
	if rt, ok := r.rt.(runtime.Attacher); ok && t.Spec.Owner.Kind == spec.OwnerDocker {
		a.Beside = func() netip.AddrPort { return rt.OwnerResolver(a.Task, len(a.Networks)) }
	}
	r.asker.Store(a)
}

// ndots tells whether the resolver options (resolv.conf(5)) ask for names with
// few dots in the search domains first.
func ndots(options []string) bool {
	for _, o := range options {
		if v, ok := strings.CutPrefix(o, "ndots:"); ok && v != "0" {
			return true
		}
	}
	return false
}
