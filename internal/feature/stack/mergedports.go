package stack

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// warnOfMergedPorts warns if merged files open a port that a running service has closed. No single file shows the ports
// of such a service, and other tools and versions merge them by other rules.
func (p *Plan) warnOfMergedPorts(v *servicePlan, running []spec.Port) {
	if f := p.objects.file; f == nil || !f.sources.Merges() {
		return
	}
	for _, port := range v.want.Ports {
		if !slices.ContainsFunc(running, func(open spec.Port) bool { return covers(open, port) }) {
			p.Warnings = append(p.Warnings, v.file.located(fmt.Errorf("the merged files publish the port %s, which is not open now: "+
				"to keep it closed, list the other ports after 'ports: !override' in the last file", port)).Error())
		}
	}
}

// covers reports whether a published port is open wherever another one would be.
func covers(open, other spec.Port) bool {
	samePort := open.Published == other.Published && open.Target == other.Target && open.Protocol == other.Protocol
	onAllAddresses := !open.Addr.IsValid()
	return samePort && (onAllAddresses || open.Addr == other.Addr)
}
