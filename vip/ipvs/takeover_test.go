package ipvs

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
)

const someConns = `Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData
TCP 0A000105 6C40 0A000102 0050 0A00010A 0050 ESTABLISHED    7949
TCP 0A00010A 6C40 0A000102 0050 0A00010A 0050 CLOSE_WAIT       50
UDP C0000207 07D0 0A000102 0035 0A00010B 0035 UDP             299
TCP C0000207 6C40 0A000102 0050 0A00010B 0050 ESTABLISHED    7949
TCP 0A000105 6C41 0A000102 0050 0A00010A 0050 TIME_WAIT       100
IP 0A000105 0000 10000002 0000 0A00010A 0000 ASSURED          60
TCP fd00:0000:0000:0000:0000:0000:0000:0005 6C40 fd00:0000:0000:0000:0000:0000:0000:0002 0050 fd00:0000:0000:0000:0000:0000:0000:000a 0050 ESTABLISHED 9
`

func TestOldConnections(t *testing.T) {
	n := vip.Network{Subnets: []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24"), netip.MustParsePrefix("fd00::/64")}}
	conns, err := parseConns(strings.NewReader(someConns))
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, o := range conns {
		c := o.tracked(n, kern.Of(o.vip.Addr()), true)
		got = append(got, fmt.Sprintf("%s as %s %#x", c.Orig.Src, c.Reply.Dst, c.Mark))
	}
	const want = "10.0.1.5:40000 as 10.0.1.5:27712 0x0, 10.0.1.10:40000 as 169.254.1.1:27712 0x0, " +
		"192.0.2.7:2000 as 192.0.2.7:2000 0x20000000, 192.0.2.7:40000 as 192.0.2.7:60480 0x20000000, " +
		"[fd00::5]:40000 as [fd00::5]:27712 0x0"
	if strings.Join(got, ", ") != want {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, ", "), want)
	}
}

func FuzzParseConns(f *testing.F) {
	f.Add(someConns)
	f.Fuzz(func(t *testing.T, text string) {
		conns, _ := parseConns(strings.NewReader(text))
		for _, o := range conns {
			if !o.client.IsValid() || !o.vip.IsValid() || !o.replica.IsValid() || o.left <= 0 {
				t.Errorf("%+v", o)
			}
		}
	})
}

func TestTableBits(t *testing.T) {
	for memory, want := range map[uint64]int{0: 14, 1000 << 20: 16, 3900 << 20: 18, 1 << 40: 20} {
		if got := tableBits(memory); got != want {
			t.Errorf("%d MiB: %d bits, want %d", memory>>20, got, want)
		}
	}
}
