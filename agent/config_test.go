package agent

import (
	"strings"
	"testing"
)

func TestMetricsAddr(t *testing.T) {
	for addr, says := range map[string]string{
		"": "", ":9947": "", "127.0.0.1:9947": "", "[::1]:9947": "", "[::]:9947": "", "localhost:9947": "",
		"9947": "no port", "127.0.0.1": "no port", "::1:9947:x": "no port", "web:9947": "no IP address", "127.0.0.1:": "1 to 65535",
		"127.0.0.1:0": "1 to 65535", "127.0.0.1:70000": "1 to 65535", "127.0.0.1:http": "1 to 65535", ":2377": "--control-port", ":7946": "--gossip-port",
	} {
		err := Config{MetricsAddr: addr, ControlPort: 2377, GossipPort: 7946}.validateMetricsAddr()
		if says == "" && err != nil || says != "" && (err == nil || !strings.Contains(err.Error(), says) || !strings.Contains(err.Error(), "--metrics-addr")) {
			t.Errorf("%q: %v, want %q", addr, err, says)
		}
	}
}
