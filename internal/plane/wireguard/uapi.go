package wireguard

import (
	"encoding/hex"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"
)

// This file has the parts of WireGuard's configuration protocol that Shoal uses (https://www.wireguard.com/xplatform/).
// Package wgctrl speaks it only at sockets in /var/run/wireguard, which the agents of one machine would share.

func formatConfig(c wgtypes.Config) string {
	var b strings.Builder
	line := func(when bool, format string, value func() any) {
		if when {
			fmt.Fprintf(&b, format+"\n", value())
		}
	}
	line(c.PrivateKey != nil, "private_key=%x", func() any { return c.PrivateKey[:] })
	line(c.ListenPort != nil, "listen_port=%d", func() any { return *c.ListenPort })
	for _, p := range c.Peers {
		fmt.Fprintf(&b, "public_key=%x\n", p.PublicKey[:])
		if p.Remove {
			b.WriteString("remove=true\n")
			continue
		}
		line(p.Endpoint != nil, "endpoint=%s", func() any { return p.Endpoint })
		line(p.PersistentKeepaliveInterval != nil, "persistent_keepalive_interval=%d",
			func() any { return int(p.PersistentKeepaliveInterval.Seconds()) })
		if p.ReplaceAllowedIPs {
			b.WriteString("replace_allowed_ips=true\n")
		}
		for _, a := range p.AllowedIPs {
			fmt.Fprintf(&b, "allowed_ip=%s\n", &a)
		}
	}
	return b.String()
}

// parseDevice reads a device's state. It ignores keys that it doesn't know.
func parseDevice(text string) (d wgtypes.Device, err error) {
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		switch {
		case key == "private_key":
			d.PrivateKey, err = parseKey(value)
			d.PublicKey = d.PrivateKey.PublicKey()
		case key == "listen_port":
			d.ListenPort, err = strconv.Atoi(value)
		case key == "public_key":
			d.Peers = append(d.Peers, wgtypes.Peer{})
			d.Peers[len(d.Peers)-1].PublicKey, err = parseKey(value)
		case len(d.Peers) > 0:
			err = parsePeer(&d.Peers[len(d.Peers)-1], key, value)
		}
		if err != nil {
			return d, fmt.Errorf("WireGuard's state has an invalid %s", key) // the value may be secret
		}
	}
	return d, nil
}

func parseKey(text string) (wgtypes.Key, error) {
	b, err := hex.DecodeString(text)
	if err != nil {
		return wgtypes.Key{}, err
	}
	return wgtypes.NewKey(b)
}

func parsePeer(p *wgtypes.Peer, key, value string) error {
	switch key {
	case "endpoint":
		a, err := netip.ParseAddrPort(value)
		p.Endpoint = net.UDPAddrFromAddrPort(a)
		return err
	case "allowed_ip":
		_, prefix, err := net.ParseCIDR(value)
		if err == nil {
			p.AllowedIPs = append(p.AllowedIPs, *prefix)
		}
		return err
	case "persistent_keepalive_interval":
		seconds, err := strconv.Atoi(value)
		p.PersistentKeepaliveInterval = time.Duration(seconds) * time.Second
		return err
	case "last_handshake_time_sec":
		seconds, err := strconv.ParseInt(value, 10, 64)
		if seconds > 0 {
			p.LastHandshakeTime = time.Unix(seconds, 0)
		}
		return err
	}
	return nil
}
