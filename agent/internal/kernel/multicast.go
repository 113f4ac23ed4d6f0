package kernel

import (
	"fmt"
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/plane/multicast"
	"github.com/shoalnet/shoal/spec"
)

// TraceGroup answers a trace of a task's packet to a multicast group or a broadcast address, on a network that carries
// these. It returns nil for other packets.
func (k *Reader) TraceGroup(req *shoalv1.TraceRequest) *shoalv1.TraceResponse {
	v := k.Data.View()
	to, err := netip.ParseAddr(req.GetDst())
	if v == nil || err != nil || k.Data.Multicast == nil {
		return nil
	}
	n, ok := multicast.NetworkFor(v, req.GetTask(), to)
	if !ok {
		return nil
	}
	resp := &shoalv1.TraceResponse{End: multicast.EndGroup, Dst: req.GetDst(), DstPort: req.GetDstPort()}
	if failed := k.Data.Multicast.Failed(); len(failed) > 0 {
		resp.Reason = fmt.Sprintf("can't set up %s: %s", failed[0].Object, failed[0].Err)
		return resp
	}
	var port uint16
	if req.GetProtocol() == spec.UDP {
		port = uint16(req.GetDstPort()) //nolint:gosec // a larger number is no port, and matches no rule or another
	}
	for _, m := range multicast.Members(v, n, req.GetTask(), to, port) {
		resp.Steps = append(resp.Steps, &shoalv1.TraceResponse_Step{
			Where: "network " + n.Name, InNetwork: true, At: m.Task, Kind: m.Fate(),
		})
	}
	return resp
}
