package wireguard

import (
	"net"
	"strings"
	"testing"
	"time"

	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/tun/tuntest"
	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// TestProtocol has the library take a configuration, and reads it back.
func TestProtocol(t *testing.T) {
	tun := tuntest.NewChannelTUN().TUN()
	<-tun.Events() // the device stays down, and opens no socket
	dev := device.NewDevice(tun, conn.NewDefaultBind(), device.NewLogger(device.LogLevelSilent, ""))
	defer dev.Close()
	key, _ := wgtypes.GeneratePrivateKey()
	other, _ := wgtypes.GeneratePrivateKey()
	_, v4, _ := net.ParseCIDR("240.83.64.2/32")
	_, v6, _ := net.ParseCIDR("fd53:686f:616c:e::4002/128")
	peer := wgtypes.PeerConfig{PublicKey: other.PublicKey(), Endpoint: &net.UDPAddr{IP: net.IPv6loopback, Port: 7948},
		PersistentKeepaliveInterval: new(25 * time.Second), ReplaceAllowedIPs: true, AllowedIPs: []net.IPNet{*v4, *v6}}
	set := func(c wgtypes.Config) wgtypes.Device {
		t.Helper()
		if err := dev.IpcSet(formatConfig(c)); err != nil {
			t.Fatal(err)
		}
		text, _ := dev.IpcGet()
		is, err := parseDevice(text)
		if err != nil {
			t.Fatal(err)
		}
		return is
	}
	is := set(wgtypes.Config{PrivateKey: &key, ListenPort: new(7947), Peers: []wgtypes.PeerConfig{peer}})
	if is.PrivateKey != key || is.PublicKey != key.PublicKey() || is.ListenPort != 7947 || len(is.Peers) != 1 {
		t.Fatalf("the device is %+v", is)
	}
	if p := is.Peers[0]; p.PublicKey != peer.PublicKey || p.Endpoint.String() != "[::1]:7948" || len(p.AllowedIPs) != 2 ||
		p.PersistentKeepaliveInterval != 25*time.Second || !p.LastHandshakeTime.IsZero() {
		t.Errorf("the peer is %+v", p)
	}
	if is := set(wgtypes.Config{Peers: []wgtypes.PeerConfig{{PublicKey: peer.PublicKey, Remove: true}}}); len(is.Peers) > 0 {
		t.Errorf("the peer stays: %+v", is.Peers)
	}
	if _, err := parseDevice("private_key=abcd\n"); err == nil || strings.Contains(err.Error(), "abcd") {
		t.Errorf("a short key: %v", err)
	}
}
