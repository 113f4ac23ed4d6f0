package chaos

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// This file sends datagrams between the clients of all nodes, and measures their pauses.

const (
	flowPort  = 7000
	flowEvery = 100 * time.Millisecond
	flowBytes = 1200
	// hiccup is the longest pause of traffic that counts as steady.
	hiccup = time.Second
)

// flow is one direction between two nodes.
type flow struct{ from, to string }

// pause is the time between two datagrams of a flow.
type pause struct {
	flow
	length time.Duration
}

func (p pause) String() string {
	return fmt.Sprintf("the longest pause was %s, from %s to %s", p.length.Round(100*time.Millisecond), p.from, p.to)
}

// flows is the traffic between all clients.
type flows struct {
	stop func()

	mu      sync.Mutex
	arrived map[flow][]time.Time // the last datagram before the current wait, and all since
}

// startFlows has each node's client send to all others, on the default network.
func (w *world) startFlows(ctx context.Context, tasks []taskInfo) (*flows, error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	sockets, nodes := map[string]*net.UDPConn{}, map[netip.AddrPort]string{}
	f := &flows{arrived: map[flow][]time.Time{}, stop: func() {
		cancel()
		for _, s := range sockets {
			s.Close()
		}
		wg.Wait()
	}}
	for _, t := range tasks {
		addr, ok := addrOn(t.Attachments, "default")
		if t.Name != w.client(t.NodeName) || !t.runs() || !ok {
			continue
		}
		at := netip.AddrPortFrom(netip.MustParseAddr(addr), flowPort)
		ns, err := w.namespaceOf(t.NodeName, t.Name)
		if err == nil {
			err = nl.Do(ns, func() error {
				s, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(at))
				if err == nil {
					sockets[t.NodeName], nodes[at] = s, t.NodeName
				}
				return err
			})
		}
		if err != nil {
			f.stop()
			return nil, err
		}
	}
	if len(sockets) != len(w.model.nodes) {
		f.stop()
		return nil, fmt.Errorf("only the clients of %v run", sorted(sockets))
	}
	for from := range sockets {
		for to := range sockets {
			if from != to {
				f.arrived[flow{from, to}] = []time.Time{time.Now()}
			}
		}
	}
	datagram := bytes.Repeat([]byte(secret), flowBytes/len(secret))
	for node, s := range sockets {
		wg.Go(func() { f.receive(s, node, nodes) })
		wg.Go(func() {
			for sleep.For(ctx, flowEvery) {
				for at, other := range nodes {
					if other != node {
						_, _ = s.WriteToUDPAddrPort(datagram, at) // the receiver notices a loss
					}
				}
			}
		})
	}
	return f, nil
}

// receive runs until the socket is closed.
func (f *flows) receive(s *net.UDPConn, node string, nodes map[netip.AddrPort]string) {
	for buf := make([]byte, flowBytes); ; {
		_, from, err := s.ReadFromUDPAddrPort(buf)
		if err != nil {
			return
		}
		key := flow{nodes[from], node}
		f.mu.Lock()
		if times, ok := f.arrived[key]; ok {
			f.arrived[key] = append(times, time.Now())
		}
		f.mu.Unlock()
	}
}

// await waits until the flows of all nodes but some have been steady for steadyTime, and reports whether that
// happened within a limit. It returns the longest pause since the last call.
func (f *flows) await(ctx context.Context, without []string, limit time.Duration) (longest pause, steady bool) {
	start := time.Now()
	for !steady && time.Since(start) < limit && sleep.For(ctx, flowEvery) {
		now, since := time.Now(), start
		f.mu.Lock()
		for key, times := range f.arrived {
			if slices.Contains(without, key.from) || slices.Contains(without, key.to) {
				continue
			}
			for i, begin := range times {
				end := now
				if i+1 < len(times) {
					end = times[i+1]
				}
				if end.Sub(begin) > longest.length {
					longest = pause{key, end.Sub(begin)}
				}
				if end.Sub(begin) > hiccup && end.After(since) {
					since = end
				}
			}
		}
		f.mu.Unlock()
		steady = now.Sub(since) >= steadyTime
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	for key, times := range f.arrived {
		f.arrived[key] = times[len(times)-1:]
	}
	return longest, steady
}
