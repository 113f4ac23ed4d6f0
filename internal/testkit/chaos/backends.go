package chaos

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/packets"
)

// This file keeps a service whose backends are outside of the cluster through all faults, and checks it.

const outsideService = "outside"

func (w *world) outsideServers() []netip.AddrPort {
	return []netip.AddrPort{netip.AddrPortFrom(w.lab.Gateway(), 5432), netip.AddrPortFrom(w.lab.Gateway(), 5433)}
}

// serveOutside starts the servers. Each answers a line with its address and that line, and closes the connection.
func (w *world) serveOutside(ctx context.Context) (stop func(), err error) {
	var wg sync.WaitGroup
	var listeners []net.Listener
	stop = func() {
		for _, ln := range listeners {
			ln.Close()
		}
		wg.Wait()
	}
	for _, at := range w.outsideServers() {
		var ln net.Listener
		if err := nl.Do(w.underlay(), func() (err error) {
			ln, err = (&net.ListenConfig{}).Listen(ctx, "tcp", at.String())
			return err
		}); err != nil {
			stop()
			return nil, fmt.Errorf("start a server outside: %w", err)
		}
		listeners = append(listeners, ln)
		wg.Go(func() {
			for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
				wg.Go(func() {
					defer c.Close()
					_ = c.SetDeadline(time.Now().Add(scaled(requestTime)))
					if line, err := bufio.NewReader(c).ReadString('\n'); err == nil { // older agents' checks send none
						fmt.Fprint(c, at, " ", line)
					}
				})
			}
		})
	}
	return stop, nil
}

// probeBackends creates the service if the cluster lacks it. The client of each node must reach all of its servers.
func (w *world) probeBackends(ctx context.Context, l lists) error {
	outsideServers := w.outsideServers()
	if l.outside == nil {
		args := []string{"svc", "create", "-d", "--name", outsideService}
		for _, at := range outsideServers {
			args = append(args, "--backend", at.String())
		}
		// The workers then go through the managers. A cluster below that feature level refuses the flag.
		if w.shoal(ctx, append(args, "--backend-constraint", "node.role==manager")...) != done {
			w.shoal(ctx, args...)
		}
		return errors.New("the service with backends was made") // and is in the next lists
	}
	vip, err := netip.ParseAddr(l.outside.VIPs[0].Addrs[0])
	if err != nil {
		return err
	}
	for _, node := range sorted(w.model.nodes) {
		ns, err := w.namespaceOf(node, w.client(node))
		if err != nil {
			return err
		}
		reached := map[string]bool{}
		for range 4 * len(outsideServers) {
			w.Requests++
			server, err := greeting(ctx, ns, netip.AddrPortFrom(vip, outsideServers[0].Port()))
			if err != nil {
				return fmt.Errorf("%s from %s: %w", outsideService, node, err)
			}
			reached[server] = true
		}
		if len(reached) != len(outsideServers) {
			return fmt.Errorf("%s from %s reaches %v, want %v", outsideService, node, sorted(reached), outsideServers)
		}
	}
	return nil
}

// greeting sends a long line from a namespace, and returns the address of the server that repeats it.
func greeting(ctx context.Context, netns string, to netip.AddrPort) (string, error) {
	deadline := time.Now().Add(scaled(requestTime))
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	c, err := nl.Dial(ctx, netns, "tcp", to)
	if err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(deadline)
	line := packets.Fragmented.Pad() + "\n"
	if _, err := io.WriteString(c, line); err != nil {
		return "", err
	}
	text, err := io.ReadAll(c)
	server, whole := strings.CutSuffix(string(text), " "+line)
	if err == nil && !whole {
		err = fmt.Errorf("%d bytes came back for a line of %d", len(text), len(line))
	}
	return server, err
}
