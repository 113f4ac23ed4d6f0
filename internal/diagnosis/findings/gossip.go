package findings

import "fmt"

// Gossip is the kind of finding that one node takes another for dead, because their gossip is lost.
const Gossip = "gossip"

// NoGossip is the finding that a node hears no gossip of another one, which listens at a port.
func NoGossip(from, to string, port int) *Finding {
	ports := fmt.Sprintf("%d/tcp and %d/udp", port, port)
	return &Finding{Kind: Gossip, Message: fmt.Sprintf("gossip (%s) between %s and %s is blocked", ports, from, to),
		Hint: fmt.Sprintf("open %s only between the nodes, in both directions, in the firewalls of both nodes and of the network", ports)}
}
