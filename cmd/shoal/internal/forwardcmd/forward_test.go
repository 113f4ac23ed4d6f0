package forwardcmd

import "testing"

func TestParsePorts(t *testing.T) {
	for text, want := range map[string]portPair{
		"5432": {5432, 5432}, "8080:80": {8080, 80}, ":80": {0, 80}, "0:80": {0, 80}, "1:65535/tcp": {1, 65535},
	} {
		if got, err := parsePorts(text); err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "80:", "80:0", "65536", "-1:80", "53/udp", "http", "0.0.0.0:80:80"} {
		if got, err := parsePorts(text); err == nil {
			t.Errorf("%q is read as %v", text, got)
		}
	}
}
