package integration

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// TestFlushLetsNoPlainPacketIn: a host that is no member sends plain VXLAN after 'nft flush ruleset', before the agent has
// restored its tables. The network is encrypted from its start, or later.
func TestFlushLetsNoPlainPacketIn(t *testing.T) {
	t.Parallel()
	for name, prefix := range map[string]uint32{"start": spec.EncryptedVNI, "later": 0} {
		t.Run(name, func(t *testing.T) {
			w := espLab{foldLab: newFoldLab(own(t, "fl"+name, lab.Options{Nodes: 2, Managers: 1, Unencrypted: prefix == 0}))}
			w.ok("node1", "shoal cluster update --encrypt")
			box, forge := w.inbox(w.routes[routeFar]), w.forger(prefix)
			inside := spec.EncryptedAddr(2, 1).Addr()
			check := func(when string) {
				w.awaitHealthy()
				agent := w.NodeList[1].PID
				w.must(syscall.Kill(agent, syscall.SIGSTOP))
				defer func() { w.must(syscall.Kill(agent, syscall.SIGCONT)) }()
				w.shell(w.hosts[1], "nft flush ruleset")
				forge(w.underlayNetns(), w.NodeList[0].Addr, w.NodeList[1].Addr, "forged")
				w.eventually(slow(5*time.Second), func() error {
					forge(w.hosts[0], spec.EncryptedAddr(1, 1).Addr(), inside, when)
					if n, _ := box.count(when); n == 0 {
						return fmt.Errorf("%s, the same packet hasn't arrived by WireGuard", when)
					}
					return nil
				})
				if n, _ := box.count("forged"); n > 0 {
					t.Errorf("%s, a plain packet has arrived", when)
				}
			}
			check("with the first agent")
			w.awaitHealthy()
			w.restartAgent("node2")
			check("with the next agent")
			if info := w.ok("node1", "shoal info"); strings.Contains(info, "has to see each VXLAN packet") {
				t.Errorf("Shoal's own rules turn folding off:\n%s", info)
			}
		})
	}
}
