package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/lab"
)

// This file has the plain tunnels that the mesh is compared with.

// plainRange begins the addresses in plain tunnels.
const plainRange = "10.95."

// tunnels are processes of wireguard-go.
type tunnels struct {
	cmds []*exec.Cmd
	pids []int
}

// tunnelEnd is one device of a plain tunnel. The tunnel's number gives it its range and its port.
type tunnelEnd struct {
	at           place
	tunnel, host int
	outer        netip.Addr // invalid: others can't reach it
	key          mesh.Key
}

func newKey() (k mesh.Key) {
	_, _ = rand.Read(k[:]) // it never fails
	return k
}

// device is unique on the machine, because wireguard-go names its control socket after it.
func (e tunnelEnd) device() string { return fmt.Sprintf("wg%d-%d-%d", os.Getpid(), e.tunnel, e.host) }
func (e tunnelEnd) addr() string   { return fmt.Sprintf("%s%d.%d", plainRange, e.tunnel, e.host) }
func (e tunnelEnd) port() int      { return 51900 + e.tunnel }

// ownWireGuard is wireguard-go of the version that Shoal has.
func (b *bench) ownWireGuard() string { return filepath.Join(b.bin, "bench-wireguard-go") }

// start runs one end of a tunnel with a program.
func (t *tunnels) start(program string, e tunnelEnd, peers ...tunnelEnd) error {
	cmd := e.at.plain(program, "-f", e.device())
	cmd.Env = append(os.Environ(), "WG_PROCESS_FOREGROUND=1")
	if err := cmd.Start(); err != nil {
		return err
	}
	t.cmds, t.pids = append(t.cmds, cmd), append(t.pids, cmd.Process.Pid)
	return e.configure(peers...)
}

// configure sets the end's device up.
func (e tunnelEnd) configure(peers ...tunnelEnd) error {
	text := base64.StdEncoding.EncodeToString
	config := fmt.Sprintf("[Interface]\nPrivateKey=%s\nListenPort=%d\n", text(e.key[:]), e.port())
	for _, p := range peers {
		public := p.key.Public()
		config += fmt.Sprintf("[Peer]\nPublicKey=%s\nAllowedIPs=%s/32\n", text(public[:]), p.addr())
		if p.outer.IsValid() {
			config += fmt.Sprintf("Endpoint=%s:%d\n", p.outer, p.port())
		}
	}
	if err := eventually(context.Background(), func() error {
		set := e.at.plain("wg", "setconf", e.device(), "/proc/self/fd/0")
		set.Stdin = strings.NewReader(config)
		if out, err := set.CombinedOutput(); err != nil {
			return fmt.Errorf("configure %s: %w: %s", e.device(), err, out)
		}
		return nil
	}); err != nil {
		return err
	}
	return errors.Join(ip(fmt.Sprintf("-n %s addr add %s/24 dev %s", e.at, e.addr(), e.device())), ip(fmt.Sprintf("-n %s link set %s up", e.at, e.device())))
}

// stop lets the processes remove their sockets.
func (t *tunnels) stop() {
	for _, cmd := range t.cmds {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		late := time.AfterFunc(5*time.Second, func() { _ = cmd.Process.Kill() })
		_ = cmd.Wait()
		late.Stop()
	}
}

// plainWays connects node3 to node2 by plain tunnels, and by VXLAN in the first of them.
func (b *bench) plainWays(t *tunnels, l *lab.Lab) (nodes, tasks []way, err error) {
	client, server := l.NodeList[2], l.NodeList[1]
	for i, p := range [][2]string{{"plain wireguard-go", b.ownWireGuard()}, {"Debian's wireguard-go", "wireguard-go"}} {
		from := tunnelEnd{place(client.Netns), i, 1, client.Addr, newKey()}
		to := tunnelEnd{place(server.Netns), i, 2, server.Addr, newKey()}
		if err := errors.Join(t.start(p[1], from, to), t.start(p[1], to, from)); err != nil {
			return nil, nil, err
		}
		nodes = append(nodes, way{p[0], from.at, to.at, to.addr(), 81})
	}
	const inner = plainRange + "100."
	for i, n := range []lab.Node{client, server} {
		own, other := strconv.Itoa(1+i), strconv.Itoa(2-i)
		for _, line := range []string{
			"link add benchvx type vxlan id 78 dstport 14789 local " + plainRange + "0." + own + " remote " + plainRange + "0." + other,
			"addr add " + inner + own + "/24 dev benchvx",
			"link set benchvx mtu 1370 up",
		} {
			if err := ip("-n " + n.Netns + " " + line); err != nil {
				return nil, nil, err
			}
		}
	}
	return nodes, []way{{"VXLAN in the plain tunnel", place(client.Netns), place(server.Netns), inner + "2", 81}}, nil
}

// eventually calls try until it succeeds, for half a minute at most.
func eventually(ctx context.Context, try func() error) error {
	for start := time.Now(); ; {
		err := try()
		if err == nil || time.Since(start) > 30*time.Second || !sleep.For(ctx, 5*time.Millisecond+time.Since(start)/20) {
			return err
		}
	}
}
