package client

import "testing"

func TestWaitsForData(t *testing.T) {
	const reason = "waits for its data: node1 is down"
	for _, c := range []struct {
		message, why, choices string
		ok                    bool
	}{
		{reason + "; you can start node1", reason, "start node1", true},
		{reason, reason, "", false},
		{"no node fits; you can start node1", "", "", false},
	} {
		if why, choices, ok := WaitsForData(c.message); why != c.why || choices != c.choices || ok != c.ok {
			t.Errorf("%q gives %q, %q, %t", c.message, why, choices, ok)
		}
	}
}
