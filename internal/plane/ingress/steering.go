package ingress

import "github.com/shoalnet/shoal/internal/kernel/reserved"

// TableVIPs is the host's routing table of the VIPs that published ports lead to.
const TableVIPs = reserved.TableVIPs

// Steering is the host's routing rules that lead the packets of published ports to TableVIPs. Other packets keep their
// routes, because a machine outside may have the address of a VIP.
type Steering struct {
	V6    bool
	Fault string
}

type steeringKey struct{ v6 bool }

// Key implements Object.
func (o Steering) Key() any { return steeringKey{o.V6} }

func (Steering) rank() int        { return rankSetting }
func (Steering) place() string    { return "" }
func (o Steering) label() string  { return "routing rules of published ports" + six(o.V6) }
func (o Steering) String() string { return o.label() + fault(o.Fault) }
