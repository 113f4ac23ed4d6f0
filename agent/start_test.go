package agent

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/node/listen"
	"github.com/shoalnet/shoal/internal/testkit/porttest"
)

func testConfig(t *testing.T) Config {
	dir := t.TempDir()
	return Config{NodeName: "n1", DataDir: filepath.Join(dir, "data"), Socket: filepath.Join(dir, "run", "s.sock"), Instance: "shoal-unit",
		ControlPort: 2377, GossipPort: 7946, Log: slog.New(slog.DiscardHandler)}
}

func TestNewRefusals(t *testing.T) {
	for name, k := range map[string]struct {
		change func(*Config)
		want   string
	}{
		"node name":    {func(c *Config) { c.NodeName = "a b" }, `node name "a b"`},
		"control port": {func(c *Config) { c.ControlPort = 0 }, "--control-port 0 is out of range"},
		"gossip port":  {func(c *Config) { c.GossipPort = 70000 }, "--gossip-port 70000 is out of range"},
		"equal ports":  {func(c *Config) { c.GossipPort = c.ControlPort }, "are both 2377"},
		"instance":     {func(c *Config) { c.Instance = "../x" }, `instance name "../x"`},
		"socket":       {func(c *Config) { c.Socket = "/" + strings.Repeat("x", 107) }, "the longest allowed is 107"},
		"data dir":     {func(c *Config) { c.DataDir = "/dev/null/x" }, "data directory"},
	} {
		cfg := testConfig(t)
		k.change(&cfg)
		if a, err := New(cfg); err == nil || !strings.Contains(err.Error(), k.want) {
			t.Errorf("%s: %v, %v, want %q", name, a, err, k.want)
		}
	}
}

// TestDataDirIsLocked: two agents never share a data directory, and the lock
// goes with its owner.
func TestDataDirIsLocked(t *testing.T) {
	cfg := testConfig(t)
	a, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	_, err = New(cfg)
	if want := fmt.Sprintf("in use by the agent with pid %d", os.Getpid()); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "--data-dir") {
		t.Errorf("a second agent: %v, want %q", err, want)
	}
	a.lock.Close()
	b, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	b.lock.Close()
	var id identity.Identity
	f, err := os.ReadFile(identity.Path(cfg.DataDir))
	if err != nil || json.Unmarshal(f, &id) != nil || id.NodeID != b.identity().NodeID {
		t.Errorf("the identity on disk is %s, %v", f, err)
	}
}

// udpOnly takes a UDP port that nobody has by TCP, as another program on this
// machine well may.
func udpOnly(t *testing.T) net.PacketConn {
	udp, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", porttest.Free(t)))
	if err != nil {
		t.Fatal(err)
	}
	return udp
}

// TestTakenPorts: the error names the port, who has it, and the flag.
func TestTakenPorts(t *testing.T) {
	local := netip.MustParseAddr("127.0.0.1")
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	udp := udpOnly(t)
	defer udp.Close()
	tcpPort := int(netip.MustParseAddrPort(tcp.Addr().String()).Port())
	udpPort := int(netip.MustParseAddrPort(udp.LocalAddr().String()).Port())
	me := fmt.Sprintf("(pid %d)", os.Getpid())
	a := &Agent{log: slog.New(slog.DiscardHandler)}
	for name, k := range map[string]struct {
		err  error
		want []string
	}{
		"control": {func() error {
			_, err := newMember(Config{}, &identity.Identity{Addr: local, ControlPort: tcpPort}, nil, a.log)
			return err
		}(), []string{fmt.Sprintf("control port %d/tcp is in use by", tcpPort), me, "--control-port PORT"}},
		"gossip, TCP": {checkPorts(&identity.Identity{Addr: local, GossipPort: tcpPort}), []string{fmt.Sprintf("gossip port %d/tcp is in use by", tcpPort), me, "--gossip-port PORT"}},
		"gossip, UDP": {checkPorts(&identity.Identity{Addr: local, GossipPort: udpPort}), []string{fmt.Sprintf("gossip port %d/udp is in use by", udpPort), me, "--gossip-port PORT"}},
		"VXLAN":       {listen.CheckUDP("VXLAN", netip.AddrPortFrom(local, uint16(udpPort)), listen.DataPathPortFlag), []string{fmt.Sprintf("VXLAN port %d/udp is in use by", udpPort), me, "--data-path-port"}},
		"an address of another machine": {listen.CheckUDP("gossip", netip.MustParseAddrPort("192.0.2.1:7946"), "--gossip-port"),
			[]string{"address 192.0.2.1 is not one of this machine's", "--advertise-addr"}},
	} {
		for _, w := range k.want {
			if k.err == nil || !strings.Contains(k.err.Error(), w) {
				t.Errorf("%s: %v, want %q", name, k.err, w)
			}
		}
	}
	if tcpPort != udpPort {
		if err := listen.CheckUDP("gossip", netip.AddrPortFrom(local, 0), ""); err != nil {
			t.Errorf("a free port: %v", err)
		}
	}
}
