package trace

import (
	"fmt"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// elsewhere says who publishes the port number of a packet at another address, on another node or for another protocol.
// It returns "" if nobody does, or if a published port matches the packet.
func (c Cluster) elsewhere(node string, req *shoalv1.TraceRequest) (text string) {
	matches := false
	look := func(owner, on string, ports []*shoalv1.Port) {
		for _, p := range ports {
			if p.Published == 0 || p.Published != req.DstPort {
				continue
			}
			var only string
			switch {
			case on != node:
				only = "on " + on
			case p.Addr != "" && p.Addr != req.Dst:
				only = "at " + p.Addr
			case p.Floating != "" && p.Floating != c.floating(req.Dst).GetName():
				only = "at the floating address " + p.Floating
			case p.Protocol != req.Protocol:
				only = "for " + strings.ToUpper(p.Protocol)
			default:
				matches = true
			}
			if text == "" {
				text = fmt.Sprintf("%s publishes port %d only %s", owner, p.Published, only)
			} else if strings.HasPrefix(text, owner+" ") && !strings.Contains(text+" ", " "+only+" ") {
				text += " and " + only
			}
		}
	}
	for _, s := range c.Services {
		look("service "+s.GetSpec().GetName(), node, s.Ports)
	}
	for _, t := range c.Tasks {
		if t.Service == "" && !client.Ended(t) {
			look("task "+t.Name, c.nodeName(t.Node), t.Ports)
		}
	}
	if matches {
		return ""
	}
	return text
}
