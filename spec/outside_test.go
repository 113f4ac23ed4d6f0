package spec

import (
	"strings"
	"testing"
)

func TestParseBackend(t *testing.T) {
	for text, want := range map[string]string{
		"192.0.2.7:5432": "192.0.2.7:5432", "[2001:DB8:0::7]:80": "[2001:db8::7]:80", "[::ffff:192.0.2.7]:1": "192.0.2.7:1",
		"DB.Example.com.:05432": "db.example.com.:5432", "my_db:1": "my_db:1",
	} {
		if b, err := ParseBackend(text); err != nil || b.String() != want {
			t.Errorf("%s: %s, %v, want %s", text, b, err, want)
		}
	}
	for text, want := range map[string]string{
		"": "HOST:PORT", "192.0.2.7": "HOST:PORT", "2001:db8::7:80": "HOST:PORT", ":80": "HOST:PORT", "tcp://db:1": "HOST:PORT",
		"db:0": "1 to 65535", "db:65536": "1 to 65535", "db:http": "1 to 65535", "db:53/udp": "1 to 65535",
		"127.0.0.2:1": "loopback", "[::1]:1": "loopback", "[::ffff:127.0.0.1]:1": "loopback", "LocalHost:1": "loopback",
		"169.254.1.1:1": "link-local", "[fe80::1]:1": "link-local", "[2001:db8::7%eth0]:1": "link-local",
		"0.0.0.0:1": "not the address", "224.0.0.1:1": "not the address", "240.83.0.1:1": "not the address",
		"[fd53:686f:616c:1::2]:1": "not the address",
		"192.0.2.256:1":           "neither", "2130706433:1": "neither", "a b:1": "neither", "a..b:1": "neither", "*.b:1": "neither",
	} {
		if b, err := ParseBackend(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %s, %v, want an error with %q", text, b, err, want)
		}
	}
	if err := ValidateBackends([]string{"db:1", "DB:01"}); err == nil {
		t.Error("one backend in two spellings is valid")
	}
}
