package walk

import (
	"strconv"

	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

var _ findings.Counter = Walker{}

// Tracked implements findings.Counter.
func (Walker) Tracked(netns string) (count, most int) {
	_ = nl.Do(netns, func() error { // a namespace that is gone has no connections
		count, most = tracked()
		return nil
	})
	return count, most
}

// tracked is Tracked for the calling thread's namespace.
func tracked() (count, most int) {
	number := func(key string) int {
		text, _ := nl.Sysctl("net.netfilter.nf_conntrack_" + key) // absent without the module
		n, _ := strconv.Atoi(text)
		return n
	}
	return number("count"), number("max")
}

// findsNoRoom drops the packet if conntrack has no room for its connection.
func (w *walk) findsNoRoom() bool {
	if w.p.Untracked || w.ownOnly {
		return false
	}
	count, most := tracked()
	f, full := findings.Tracking(w.at.Label, count, most)
	if !full {
		return false
	}
	w.step("conntrack", "no room for the connection", "")
	w.drop(f.Message, f.Hint)
	return true
}
