package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/nl"
	"github.com/shoalnet/shoal/lab"
)

// This file keeps a service whose backends are outside of the cluster through all faults, and checks it.

const outsideService = "outside"

var outsideServers = []netip.AddrPort{netip.AddrPortFrom(lab.Outside, 5432), netip.AddrPortFrom(lab.Outside, 5433)}

// serveOutside starts the servers. Each writes its address, and closes the connection.
func (w *world) serveOutside(ctx context.Context) (stop func(), err error) {
	var wg sync.WaitGroup
	var listeners []net.Listener
	stop = func() {
		for _, ln := range listeners {
			ln.Close()
		}
		wg.Wait()
	}
	for _, at := range outsideServers {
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
				fmt.Fprint(c, at)
				c.Close()
			}
		})
	}
	return stop, nil
}

// probeBackends creates the service if the cluster lacks it. The client of each node must reach all of its servers.
func (w *world) probeBackends(ctx context.Context, l lists) error {
	if l.outside == nil {
		args := []string{"svc", "create", "-d", "--name", outsideService}
		for _, at := range outsideServers {
			args = append(args, "--backend", at.String())
		}
		w.shoal(ctx, args...)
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

// greeting returns what a server writes to a new connection from a namespace.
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
	text, err := io.ReadAll(c)
	return string(text), err
}
