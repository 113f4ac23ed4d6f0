package nft

import (
	"net/netip"
	"slices"
	"testing"
)

func TestHeaderOfACopySumsToZero(t *testing.T) {
	for _, text := range []string{"224.0.0.251", "239.255.255.255", "239.0.135.172", "10.9.0.255", "ff02::fb", "ff05::ffff:ffff"} {
		group := netip.MustParseAddr(text)
		source := sourceFor(group)
		header, sum := slices.Concat([]byte(macOf(group)), source, etherType(group.Is6())), 0
		for i := 0; i < len(header); i += 2 {
			sum += int(header[i])<<8 | int(header[i+1])
			sum = sum&0xffff + sum>>16
		}
		if len(header) != 14 || sum != 0xffff || source[0]&1 != 0 {
			t.Errorf("%s: the header %x has the sum %#x, want 14 bytes, 0xffff and a unicast source", group, header, sum)
		}
	}
}
