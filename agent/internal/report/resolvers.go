package report

import (
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Resolvers adds the node's resolvers to its reports, so that new subnets avoid them. It may be nil.
type Resolvers func() []netip.Addr

// Report adds the resolvers to a report.
func (r Resolvers) Report(req *shoalv1.ReportRequest) {
	if r == nil {
		return
	}
	for _, addr := range r() {
		req.Resolvers = append(req.Resolvers, addr.String())
	}
}
