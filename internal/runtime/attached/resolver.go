package attached

import (
	"net/netip"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// OwnerResolver implements runtime.Attacher. Docker's name server has a UDP port that the kernel
// chose, and a new one after each restart of the Engine.
func (r *Runtime) OwnerResolver(id string, ifaces int) (server netip.AddrPort) {
	r.mu.Lock()
	e := r.all[id]
	if e == nil || e.Status.Sandbox.Netns == "" {
		r.mu.Unlock()
		return server
	}
	box := e.Status.Sandbox
	r.mu.Unlock()
	return nl.DockerResolver(box.Netns, box.DNSPort, ifaces)
}
