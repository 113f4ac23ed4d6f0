package nodeapi

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/plane/dns"
	"github.com/shoalnet/shoal/spec"
)

// resolveTime bounds a lookup. The name server gives up on its resolvers before.
const resolveTime = 8 * time.Second

// nameServer is where tasks ask.
var nameServer = netip.AddrPortFrom(spec.DNSAddr, 53)

// resolve looks a name up as a task's programs do: in its extra hosts, and at its name server.
func (a *Server) resolve(ctx context.Context, req *shoalv1.TraceRequest) *shoalv1.TraceResponse {
	resp, name := &shoalv1.TraceResponse{Node: a.nodeName()}, req.GetResolve()
	t, _, _ := a.cfg.Tasks.Find(req.GetTask())
	sandboxes, _ := a.cfg.Tasks.Sandboxes()
	i := slices.IndexFunc(sandboxes, func(b spec.Sandbox) bool { return b.Task == req.GetTask() })
	if i < 0 || a.cfg.Dial == nil {
		return resp // it has no name server
	}
	for _, h := range t.Spec.ExtraHosts {
		if host, addr, err := spec.ParseExtraHost(h); err == nil && strings.EqualFold(host, name) {
			if self := a.cfg.Self(); !addr.IsValid() {
				addr = self.DataPath()
			}
			resp.Resolved, resp.Addrs = true, append(resp.Addrs, addr.String())
		}
	}
	if resp.GetResolved() {
		return resp
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTime)
	defer cancel()
	addrs, err := dns.Lookup(ctx, name, a.cfg.Tasks.SearchDomains(t.Spec), func(ctx context.Context) (net.Conn, error) {
		return a.cfg.Dial(ctx, sandboxes[i].Netns, "tcp", nameServer)
	})
	if resp.Resolved = true; err != nil {
		resp.Reason = fmt.Sprintf("the lookup failed: %v", err)
	}
	for _, addr := range addrs {
		resp.Addrs = append(resp.Addrs, addr.String())
	}
	return resp
}
