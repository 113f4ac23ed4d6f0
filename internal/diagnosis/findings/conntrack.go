package findings

import "fmt"

// Counter tells how many connections conntrack has in a network namespace, and the most that it
// takes there; 0: there is no limit, or it isn't known.
type Counter interface {
	Tracked(netns string) (count, most int)
}

// Tracking returns a finding if the conntrack table of a place is at least 90 % full, and whether it is full.
func Tracking(place string, count, most int) (f *Finding, full bool) {
	if most <= 0 || count < most-most/10 {
		return nil, false
	}
	state := "nearly full"
	if full = count >= most; full {
		state = "full, so the kernel drops new connections"
	}
	return &Finding{Kind: Conntrack, Message: fmt.Sprintf("the conntrack table of %s (%d of %d entries) is %s", place, count, most, state),
		Hint: fmt.Sprintf("run 'sysctl -w net.netfilter.nf_conntrack_max=%d' on this node, and add that to /etc/sysctl.d", 2*most)}, full
}
