package nft

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

func TestPortsOfAnInternalNetwork(t *testing.T) {
	each(t, func(t *testing.T, l *lab) {
		const other = 9000
		l.internal = true
		l.replicas(1, 2)
		near, far := l.nodes[0], l.nodes[2]
		for _, proto := range []string{"tcp", "udp"} {
			expect(t, l.client, proto+"4", far.addr.String(), published, []string{"1", "2"}, client.String())
			expect(t, l.client, proto+"6", far.addr6.String(), published, []string{"1", "2"}, client6.String())
			expect(t, far.ns, proto+"4", "127.0.0.1", published, []string{"1", "2"}, far.addr.String())
			for _, port := range []int{publishedHere, publishedHost} {
				expect(t, l.client, proto+"4", near.addr.String(), port, []string{"1"}, client.String())
			}
		}

		serve(t, l.client, other, "outside")
		serve(t, near.ns, other, "node")
		serve(t, near.taskNetns(), other, "task")
		host, _ := l.network().Egress()
		for _, to := range []netip.Addr{client, client6, near.addr, host, spec.LinkGateway, l.network().Gateways[0]} {
			for _, network := range networksOf(to) {
				if id, _, err := ask(near.taskNetns(), network, to.String(), other); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("%s to %s isn't refused: %q, %v", network, to, id, err)
				}
			}
		}
		_, out := l.network().Egress()
		run(t, "ip -n %s route add %s via %s", near.ns, near.taskAddr(), out)
		if _, _, err := ask(near.ns, "tcp4", near.taskAddr().String(), other); err == nil {
			t.Error("the node reaches an unpublished port")
		}

		l.noPorts = true
		l.apply()
		left := fmt.Sprint(run(t, "ip -n %s link", near.ns), run(t, "ip -n %s route", near.taskNetns()),
			run(t, "ip netns exec %s nft list tables", near.ovns()))
		for _, word := range []string{ingress.HostDev(appID), "default via", ingress.NetnsTable} {
			if strings.Contains(left, word) {
				t.Errorf("without ports, %s is left:\n%s", word, left)
			}
		}
	})
}
