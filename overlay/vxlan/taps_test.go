package vxlan

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

func TestTaps(t *testing.T) {
	needtest.Root(t)
	name := fmt.Sprint("shoal-taps-", os.Getpid())
	if err := nl.Create(name); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = nl.Remove(name) }() // the test removes it itself
	in := func(script string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), "ip", "netns", "exec", name, "bash", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	in(`ip link add vx type vxlan id 7 dstport 4789; ip link set vx addrgenmode none; ip link set vx up; ip addr add 10.9.0.1/24 dev vx`)
	var taps Taps
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = taps.Run(ctx) })
	holds := func(done func() bool) {
		for ctx.Err() == nil {
			taps.mu.Lock()
			ok := done()
			taps.mu.Unlock()
			if ok {
				return
			}
			time.Sleep(time.Millisecond)
		}
	}
	// await opens a tap, causes something, and returns what the tap has made of it.
	await := func(cause func()) (seen bool, err error) {
		var tapping sync.WaitGroup
		holds(func() bool { return taps.running })
		tapping.Go(func() { err = taps.Await(ctx, name, func() { seen = true }) })
		holds(func() bool { return len(taps.open) > 0 })
		cause()
		tapping.Wait()
		return seen, errors.Join(err, ctx.Err())
	}
	in(`ip neigh add 10.9.0.2 lladdr 02:00:00:00:00:02 dev vx`)
	if seen, err := await(func() { in(`echo >/dev/udp/10.9.0.2/9`) }); !seen || err != nil {
		t.Errorf("a packet: seen %v, %v", seen, err)
	}
	if seen, err := await(func() { _ = nl.Remove(name) }); seen || err == nil || ctx.Err() != nil {
		t.Errorf("a namespace that is removed: seen %v, %v", seen, err)
	}
}
