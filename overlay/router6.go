package overlay

import (
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Router6 is what the ways out of networks with IPv6 need of the host's namespace beyond
// [Forwarding]: IPv6 forwarding, and the nftables table of the given name.
type Router6 struct {
	Table string
	Fault string // observed only: what is wrong with it
}

type router6Key struct{}

// Key implements Object.
func (Router6) Key() any         { return router6Key{} }
func (Router6) rank() int        { return rankNode }
func (Router6) place() string    { return "" }
func (Router6) device() string   { return "" }
func (Router6) label() string    { return "forwarding of IPv6" }
func (Router6) order() string    { return "ipv6" }
func (o Router6) String() string { return "IPv6 forwarding with table " + o.Table + fault(o.Fault) }

// HostTable6 is the name of an agent's nftables table for [Router6].
func HostTable6(instance string) string {
	return strings.TrimSuffix(HostTable(instance), reserved.TableEgress) + reserved.TableEgress6
}
