package spec

import "testing"

func TestUnknownNamespaceModeNamesTheKnownOnes(t *testing.T) {
	for want, modes := range map[string][3]string{
		`--pid "x": use host or container:NAME, or omit it`: {"x", "", ""},
		`--ipc "x": use host or container:NAME, or omit it`: {"", "x", ""},
		`--uts "x": use host, or omit it`:                   {"", "", "x"},
	} {
		if _, err := ParseHostNamespaces(modes[0], modes[1], modes[2]); err == nil || err.Error() != want {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
