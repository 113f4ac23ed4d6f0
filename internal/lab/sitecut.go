package lab

import (
	"context"
	"fmt"
	"slices"
)

// setCuts changes the list of pairs that a partition separates. A lab without sites needs no list.
func (l *Lab) setCuts(edit func()) error {
	if len(l.Sites) == 0 {
		return nil
	}
	return l.change(func() error {
		edit()
		return l.applyCuts(context.Background())
	})
}

// applyCuts makes the routers drop the packets between separated nodes.
func (l *Lab) applyCuts(ctx context.Context) error {
	for i := range l.Sites {
		r := &l.Sites[i]
		routed, bridged, err := l.cutRules(r)
		if err == nil {
			err = runNft(ctx, r.Netns, table("ip "+partitionTable, chain("filter", "forward", routed))+table("bridge "+partitionTable, chain("filter", "forward", bridged)))
		}
		if err != nil {
			return fmt.Errorf("site %s: partition: %w", r.Name, err)
		}
	}
	return nil
}

// cutRules returns a router's rules for the partitions. Between two sites, neither router sees both
// nodes' addresses. So the sender's router writes the node's number into the DSCP field, and the
// receiver's router drops by that number.
func (l *Lab) cutRules(r *Router) (routed, bridged string, err error) {
	number := func(n *Node) int { return 1 + slices.Index(l.router(n.Site).Nodes, n.Name) }
	for _, cut := range l.Cuts {
		for _, pair := range [][2]string{cut, {cut[1], cut[0]}} {
			own, err := l.find(pair[0])
			if err != nil {
				return "", "", err
			}
			other, err := l.find(pair[1])
			if err != nil {
				return "", "", err
			}
			switch far := l.router(other.Site); {
			case own.Site != r.Name:
			case far == r:
				bridged += fmt.Sprintf("iifname %q oifname %q drop\n", own.Name, other.Name)
			case far == nil:
				routed += fmt.Sprintf("ip saddr %[1]s ip daddr %[2]s drop\nip saddr %[2]s ip daddr %[1]s drop\n", own.Addr, other.Addr)
			default:
				from := far.Public
				if far.NAT == NATOpen {
					from = other.Addr
				}
				routed += fmt.Sprintf("iifname %q ip saddr %s ip dscp set %d\n", bridge, own.Addr, number(own))
				routed += fmt.Sprintf("ip saddr %s ip dscp %d ip daddr %s drop\n", from, number(other), own.Addr)
			}
		}
	}
	return routed, bridged, nil
}
