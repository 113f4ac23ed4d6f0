package wireguard

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/shoalnet/shoal/internal/testkit/filled"
)

// TestAllThatTheOverlayUsesIsHandedOver: the overlay treats the kernel's WireGuard and a process alike. So each field
// that it names must pass the process's protocol.
func TestAllThatTheOverlayUsesIsHandedOver(t *testing.T) {
	key := strings.Repeat("01", wgtypes.KeyLen)
	state, err := parseDevice("private_key=" + key + "\nlisten_port=1\nfwmark=1\npublic_key=" + key + "\npreshared_key=" + key +
		"\nprotocol_version=1\nendpoint=192.0.2.1:1\nlast_handshake_time_sec=1\nlast_handshake_time_nsec=1\ntx_bytes=1\nrx_bytes=1" +
		"\npersistent_keepalive_interval=1\nallowed_ip=192.0.2.0/24\n")
	if err != nil {
		t.Fatal(err)
	}
	lost := map[string][]string{
		"Device": filled.Unset(state),
		"Peer":   filled.Unset(state.Peers[0]),
		"Config": filled.Ignored(func(c wgtypes.Config) any { return formatConfig(c) }),
		"PeerConfig": filled.Ignored(func(p wgtypes.PeerConfig) any {
			kept := p
			kept.Remove = false
			return formatConfig(wgtypes.Config{Peers: []wgtypes.PeerConfig{p, kept}})
		}),
	}
	used := filled.Used(t, "github.com/shoalnet/shoal/overlay/vxlan", reflect.TypeFor[wgtypes.Peer]().PkgPath(), func(string) bool { return false })
	if !slices.Contains(used, "PeerConfig.Endpoint") {
		t.Fatalf("the search misses a field: %v", used)
	}
	for _, field := range used {
		// The overlay sets UpdateOnly only to remove a peer, which has the same result without it.
		if of, name, _ := strings.Cut(field, "."); slices.Contains(lost[of], name) && field != "PeerConfig.UpdateOnly" {
			t.Errorf("the overlay uses %s, which the process's protocol leaves out", field)
		}
	}
}

func TestMessagesLoseNothing(t *testing.T) {
	if lost := filled.LostInJSON[request]() + filled.LostInJSON[reply](); lost != "" {
		t.Errorf("a message loses %s", lost)
	}
}
