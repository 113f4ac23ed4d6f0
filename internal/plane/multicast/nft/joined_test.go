package nft

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"testing"
)

var (
	igmp = fmt.Sprintf("Idx\tDevice    : Count Querier\tGroup    Users Timer\tReporter\n"+
		"2\teth0      :     2      V3\n\t\t\t\t%08X     1 0:00000000\t\t0\n"+
		"3\tinterface10:     1      V3\n\t\t\t\t%08X     1 0:00000000\t\t0\n",
		binary.NativeEndian.Uint32([]byte{239, 1, 2, 3}), binary.NativeEndian.Uint32([]byte{224, 0, 0, 251}))
	igmp6 = "2    eth0            ff0200000000000000000000000000fb     1 00000004 0\n"
)

func TestParseGroups(t *testing.T) {
	got := map[string][]netip.Addr{}
	parseIGMP(igmp, got)
	parseIGMP6(igmp6, got)
	if want := "map[eth0:[239.1.2.3 ff02::fb] interface10:[224.0.0.251]]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

// FuzzParseGroups has the names of devices in mind, which a task that owns its namespace chooses.
func FuzzParseGroups(f *testing.F) {
	f.Add(igmp)
	f.Add(igmp6)
	f.Fuzz(func(t *testing.T, text string) {
		got := map[string][]netip.Addr{}
		parseIGMP(text, got)
		parseIGMP6(text, got)
		for _, groups := range got {
			for _, g := range groups {
				if !g.IsValid() {
					t.Errorf("an invalid group in %v", got)
				}
			}
		}
	})
}
