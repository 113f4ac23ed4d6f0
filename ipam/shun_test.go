package ipam

import (
	"net/netip"
	"strings"
	"testing"
)

func TestShunned(t *testing.T) {
	for name, k := range map[string]struct{ pool, taken, near, want string }{
		"the default pool":            {"10.0.0.0/8", "", "10.0.5.1 10.0.0.2 fd00::1", "10.56.0.0/24"},
		"nodes in the first choice":   {"10.0.0.0/8", "", "10.56.200.1 10.57.0.2", "10.58.0.0/24"},
		"the first choice is full":    {"10.0.0.0/8", "10.56.0.0/14", "10.0.5.1", "10.1.0.0/24"},
		"a pool of the user's":        {"10.20.0.0/15", "", "10.20.9.9", "10.21.0.0/24"},
		"a pool around the resolver":  {"10.0.0.0/16", "", "10.0.0.2", "10.0.1.0/24"},
		"a pool without another room": {"10.0.0.0/24", "", "10.0.0.2", "10.0.0.0/24"},
	} {
		pools := []netip.Prefix{pfx(k.pool)}
		var taken []Block
		if k.taken != "" {
			taken = []Block{{Prefix: pfx(k.taken)}}
		}
		var near []netip.Addr
		for a := range strings.FieldsSeq(k.near) {
			near = append(near, netip.MustParseAddr(a))
		}
		for _, p := range Shunned(pools, DefaultBits, taken, near) {
			taken = append(taken, Block{Prefix: p})
		}
		if got, err := NextSubnet(pools, DefaultBits, netip.Prefix{}, taken); err != nil || got.String() != k.want {
			t.Errorf("%s: got %s, %v; want %s", name, got, err, k.want)
		}
	}
}
