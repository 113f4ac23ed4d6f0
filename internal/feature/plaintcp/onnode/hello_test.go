package onnode

import (
	"bytes"
	"crypto/x509"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/peer"
)

// FuzzRequest: of all messages, only the one that the node has signed is taken.
func FuzzRequest(f *testing.F) {
	want := request{From: "a", To: "b", Network: "app", Src: netip.MustParseAddrPort("[fd00::1]:1"), Dst: netip.MustParseAddrPort("[fd00::2]:2"),
		Outer: plaintcp.Position{Seq: 1, Ack: 1 << 31}, Inner: plaintcp.Position{Size: 1410}}
	var public []byte
	for _, r := range []request{{From: "a", To: "another key"}, want} {
		creds, err := peer.NewCredentials()
		if err != nil {
			f.Fatal(err)
		}
		var message bytes.Buffer
		signed, err := sign(creds.Signer(), r)
		if err == nil {
			public, err = x509.MarshalPKIXPublicKey(creds.Signer().Public())
		}
		if err != nil || write(&message, signed, r.Inner.Size) != nil || message.Len() < r.Inner.Size {
			f.Fatalf("a message of %d bytes: %v", message.Len(), err)
		}
		f.Add(message.Bytes())
		f.Add(message.Bytes()[:message.Len()-1])
	}
	f.Add([]byte(magic + "\x00\x04null"))
	f.Fuzz(func(t *testing.T, message []byte) {
		var signed signedRequest
		n, err := read(bytes.NewReader(message), &signed)
		if n > len(message) {
			t.Fatalf("read %d of %d bytes", n, len(message))
		} else if err != nil {
			return
		}
		if r, err := signed.verify(func(string) []byte { return public }); err == nil && r != want {
			t.Errorf("takes %+v", r)
		}
	})
}

func TestSoundRequests(t *testing.T) {
	for _, c := range []struct {
		src, dst string
		size     int
		want     bool
	}{
		{"10.0.0.1:1", "10.0.0.2:2", 1410, true}, {"[fd00::1]:1", "[fd00::2]:2", 8950, true},
		{"10.0.0.1:1", "[fd00::2]:2", 1410, false}, {"[::ffff:10.0.0.1]:1", "[fd00::2]:2", 1410, false}, {"", "", 1410, false},
		{"10.0.0.1:1", "10.0.0.2:2", -1, false}, {"10.0.0.1:1", "10.0.0.2:2", 1 << 16, false},
	} {
		src, _ := netip.ParseAddrPort(c.src)
		dst, _ := netip.ParseAddrPort(c.dst)
		if got := (request{Src: src, Dst: dst, Inner: plaintcp.Position{Size: c.size}}).sound(); got != c.want {
			t.Errorf("%+v: sound is %t", c, got)
		}
	}
}
