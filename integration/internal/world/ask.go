package world

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/fleet/sim"
	"github.com/shoalnet/shoal/spec"
)

// Client is a task that asks for a service.
type Client struct {
	Node *Node
	Task string // its ID
	PID  int    // of its program; only a lab needs it
}

// askTime bounds each query and connection of Ask. What takes longer counts as no answer.
const askTime = time.Second

// Ask returns the IDs of the tasks that answer a client at a name. It asks no manager.
func (w *World) Ask(ctx context.Context, c Client, name string) []string {
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	name += ".shoal" // no name server forwards a query for this domain
	m, ok := c.Node.Machine.(*sim.Machine)
	if !ok {
		return askWithPackets(ctx, c.PID, name)
	}
	var all []*sim.Machine
	for _, n := range w.Nodes {
		all = append(all, n.Machine.(*sim.Machine))
	}
	return m.Ask(ctx, c.Task, name, all)
}

// askWithPackets connects from the network namespace of a process. The servers of a day answer with their tasks' IDs.
func askWithPackets(ctx context.Context, pid int, name string) []string {
	netns, _ := filepath.Rel(spec.NetnsDir, fmt.Sprintf("/proc/%d/ns/net", pid)) // both are absolute
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return nl.Dial(ctx, netns, network, netip.MustParseAddrPort("127.0.0.11:53"))
	}}
	addrs, _ := resolver.LookupNetIP(ctx, "ip4", name+".") // a name that doesn't resolve leads to no task
	// A virtual IP takes turns, so this many connections reach each replica.
	const connections = 12
	answers := make([]string, connections*len(addrs))
	var wg sync.WaitGroup
	for i := range answers {
		wg.Go(func() {
			conn, err := nl.Dial(ctx, netns, "tcp", netip.AddrPortFrom(addrs[i%len(addrs)].Unmap(), 80))
			if err != nil {
				return
			}
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(askTime))
			id, _ := io.ReadAll(conn)
			answers[i] = string(id)
		})
	}
	wg.Wait()
	slices.Sort(answers)
	return slices.DeleteFunc(slices.Compact(answers), func(id string) bool { return id == "" })
}
