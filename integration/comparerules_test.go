package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"
)

// twinRules are rules of the service web, each with the routes that it allows.
var twinRules = []struct {
	rule   string
	routes []int
}{
	{fmt.Sprintf("network=app:%d", twinPort), []int{routeFar, routeVIP, routeIPv6}},
	{"172.30.0.0/24", []int{routeOtherNode, routeReplicaNode}},
}

// compareRules: rules come, change and go while connections are open and short ones are made. Those that stay allowed
// notice nothing, and the others end with their client's next packet.
func (p twins) compareRules() {
	tasks, outside := twinRules[0].rule, twinRules[1].rule
	p.changeRules(-1, "--allow-from-add", tasks, "--allow-from-add", outside)
	p.inUse()
	for _, i := range rand.New(rand.NewPCG(p.seed, 1)).Perm(len(twinRules)) {
		p.changeRules(i, "--allow-from-rm", twinRules[i].rule)
		for _, w := range []*twin{p.on, p.off} {
			w.ok("node1", "shoal svc update --allow-from-add %s web", twinRules[i].rule)
			for _, r := range twinRules[i].routes {
				w.eventually(slow(30*time.Second), func() error { return w.greet(w.routes[r]) })
			}
		}
	}
	p.changeRules(-1, "--allow-from-rm", tasks, "--allow-from-rm", outside, "--allow-from-rm", "none")
}

// changeRules updates web under traffic. ends is the index of the rule whose routes lose their right, or -1.
func (p twins) changeRules(ends int, flags ...string) {
	p.compare("rules "+strings.Join(flags, " "), func(w *twin, rng *rand.Rand, see sights) error {
		open, stay := map[int]twinConn{}, []int(nil)
		for i, rule := range twinRules {
			for _, r := range rule.routes {
				if i != ends {
					stay = append(stay, r)
				}
				if rng.IntN(2) == 0 {
					if err := w.rush(w.routes[r]); err != nil {
						return err
					}
				}
				c, err := w.connect(w.routes[r], nil)
				if err != nil {
					return err
				}
				defer c.reset()
				if open[r] = c; c.exchange([]byte("before")) != nil {
					return fmt.Errorf("%s carries nothing before the change", w.routes[r].name)
				}
			}
		}
		if err := w.updateUnderTraffic(flags, stay, open); err != nil {
			return err
		}
		for _, r := range stay {
			see[w.routes[r].name] = errorName(open[r].turned(true).exchange(randomBytes(rng, 100_000)))
			if got := see[w.routes[r].name]; got != errorName(nil) {
				return fmt.Errorf("%s is still allowed, and ends with %s", w.routes[r].name, got)
			}
		}
		if ends < 0 {
			return nil
		}
		for _, r := range twinRules[ends].routes {
			if err := w.endsAtOnce(w.routes[r], open[r]); err != nil {
				return fmt.Errorf("%s: %w", w.routes[r].name, err)
			}
		}
		return nil
	})
}

// updateUnderTraffic updates web while some routes carry data and get new connections.
func (w *twin) updateUnderTraffic(flags []string, routes []int, open map[int]twinConn) (err error) {
	updated := make(chan error, 1)
	go func() {
		var err error
		if r := w.on("node1", append([]string{"shoal", "svc", "update", "web"}, flags...)...); r.code != 0 {
			err = errors.New(r.err)
		}
		updated <- err
	}()
	for i := 0; err == nil && len(updated) == 0; i++ {
		r := routes[i%len(routes)]
		if err = errors.Join(w.greet(w.routes[r]), open[r].exchange([]byte("meanwhile"))); err != nil {
			err = fmt.Errorf("%s during the change: %w", w.routes[r].name, err)
		}
	}
	return errors.Join(err, <-updated)
}

// endsAtOnce waits until a route refuses new connections. Then the client of an open one must get nothing through.
func (w *twin) endsAtOnce(r twinRoute, c twinConn) error {
	for start := time.Now(); w.greet(r) == nil; {
		if time.Since(start) > slow(30*time.Second) {
			return errors.New("new connections are still allowed")
		}
	}
	if _, err := c.client.Write([]byte("x")); errorName(err) == "ECONNRESET" {
		return nil // a delayed ACK was its next packet
	} else if err != nil {
		return err
	}
	if err := c.client.SetReadDeadline(time.Now().Add(slow(30 * time.Second))); err != nil {
		return err
	}
	if _, err := c.client.Read(make([]byte, 1)); errorName(err) != "ECONNRESET" {
		return fmt.Errorf("the client reads %s, want a reset", errorName(err))
	}
	_ = c.server.SetReadDeadline(time.Now().Add(time.Millisecond))
	if n, _ := c.server.Read(make([]byte, 1)); n > 0 {
		return errors.New("data arrives that the rules don't allow")
	}
	return nil
}
