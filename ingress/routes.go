package ingress

import (
	"strings"

	"github.com/shoalnet/shoal/internal/reserved"
)

// routes prepares the networks of services with routes. The proxy's connections enter them like those of a published
// port, so their replies need the same marks and routes. See package internal/proxy/slots.
func (b *builder) routes() {
	done := map[string]bool{}
	for _, s := range b.services {
		for _, id := range s.Ingresses() {
			n := b.nets[id]
			if len(s.Spec.Routes) == 0 || n == nil || done[n.ID] {
				continue
			}
			done[n.ID] = true
			table := b.table(n, false)
			if table.Subnets == "" { // the proxy uses IPv4 where it can
				table = b.table(n, true)
			}
			b.Add(table)
			b.nodes(n, table.V6)
		}
	}
}

// ProxyTableName returns the name of the proxy's nftables table in the host's namespace.
func ProxyTableName(instance string) string {
	return strings.TrimSuffix(TableName(instance), reserved.TablePublish) + reserved.TableProxy
}
