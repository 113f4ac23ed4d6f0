package integration

import (
	"context"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// TestUpgradeKeepsConnections: connections and flows on each way go on through an upgrade from the last release, and
// their server keeps seeing the same client. Half of them are idle meanwhile.
func TestUpgradeKeepsConnections(t *testing.T) {
	long(t)
	for name, flags := range map[string]string{
		"plain": "",
		"rules": "--allow-from client --allow-from one --allow-from 172.30.0.0/24 --allow-from fd00:172:30::/64",
	} {
		t.Run(name, func(t *testing.T) { upgradeUnderTraffic(t, flags) })
	}
}

func upgradeUnderTraffic(t *testing.T, flags string) {
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(versionstest.Shoal(t, repo))
	st := newStage(own(t, "keep", lab.Options{Nodes: 2, Managers: 1, IP: lab.Dual, Binary: s.Binary}), flags)

	var busy, idle []func() bool
	for _, w := range st.ways {
		for _, protocol := range []string{"tcp", "udp"} {
			busy = append(busy, st.keep(w, protocol, 40000))
			idle = append(idle, st.keep(w, protocol, 2000), st.keep(w, protocol, 50000))
		}
	}
	ctx, stop := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	for _, works := range busy {
		wg.Go(func() {
			for works() && sleep.For(ctx, slow(20*time.Millisecond)) {
			}
		})
	}
	st.install(filepath.Join(bin, "shoal"))
	for _, node := range []string{"node1", "node2"} {
		st.restart(node)
		st.awaitDoctorSays(node, "ok       policy")
		for _, works := range idle {
			works()
		}
		st.awaitWays()
	}
	stop()
	wg.Wait()
	st.play([]int{10000})
}

// keep opens a connection. The result reports whether it still works as it did, and fails the test if not.
func (st *stage) keep(w sceneWay, protocol string, above int) func() bool {
	c, err := w.dial(protocol, st.portAbove(above), w.to)
	st.must(err)
	st.Cleanup(func() { _ = c.Close() })
	was, err := echo(c, 64)
	st.must(err)
	return func() bool {
		now, err := echo(c, 64)
		if err != nil || now != was {
			st.Errorf("%s, %s from %s: the server saw %s, and sees %s: %v", w.name, protocol, c.LocalAddr(), was, now, err)
		}
		return err == nil && now == was
	}
}
