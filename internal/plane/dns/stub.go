package dns

import (
	"net/netip"
	"slices"
)

// stubConf lists the resolvers to which systemd-resolved passes its queries on.
const stubConf = "/run/systemd/resolve/resolv.conf"

// Beyond returns a function that gives the resolvers of a resolv.conf(5) that are other machines. For a stub on a loopback
// address it gives those of systemd-resolved, if that runs.
func Beyond(path string) func() []netip.AddrPort { return beyond(Upstreams(path), Upstreams(stubConf)) }

// fromTask returns those of the node's resolvers that are asked from a task's namespace.
func (s *Server) fromTask(a *Asker) []netip.AddrPort {
	if !a.OwnNetwork {
		return nil
	}
	return slices.DeleteFunc(s.beyond(), func(at netip.AddrPort) bool {
		return at.Addr().Is6() && (!a.IPv6 || at.Addr().IsLinkLocalUnicast())
	})
}

func beyond(listed, behindStub func() []netip.AddrPort) func() []netip.AddrPort {
	local := func(a netip.AddrPort) bool { return a.Addr().IsLoopback() }
	return func() []netip.AddrPort {
		all := slices.Clone(listed())
		if slices.ContainsFunc(all, local) {
			all = append(all, behindStub()...)
		}
		return slices.DeleteFunc(all, local)
	}
}
