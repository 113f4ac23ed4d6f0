package chaos

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/imagefile"
)

// This file gives some services aliases, rules and sysctls, and checks the first two.

const (
	image = "whoami:1"
	// linePort is whoami's second port, which no rule admits.
	linePort = 9000
)

// sysctls are those of which a container gets one.
var sysctls = []string{"net.ipv6.conf.all.disable_ipv6=1", "net.ipv6.conf.eth0.disable_ipv6=1",
	"net.ipv4.conf.all.rp_filter=1", "net.ipv4.ip_forward=1", "net.ipv4.tcp_timestamps=0"}

// loadImage gives every node an image of whoami, if the lab runs containers. Only they have sysctls.
func (w *world) loadImage(ctx context.Context) error {
	if w.lab.Containerd == 0 {
		return nil
	}
	return w.load(ctx, image, map[string]any{})
}

// load gives every node an image of whoami, with more in its configuration.
func (w *world) load(ctx context.Context, name string, config map[string]any) error {
	config["Cmd"] = []string{"/whoami"}
	program, err := os.ReadFile(w.whoami())
	if err != nil {
		return err
	}
	made, err := imagefile.New(runtime.GOARCH, config, imagefile.File{Name: "whoami", Mode: 0o755, Data: program})
	if err != nil {
		return err
	}
	archive, err := made.Archive(name)
	if err != nil {
		return err
	}
	file := filepath.Join(w.lab.Dir, "whoami.tar")
	if err := os.WriteFile(file, archive, 0o600); err != nil {
		return err
	}
	for _, n := range w.lab.NodeList {
		if _, err := w.lab.Run(ctx, n.Name, w.lab.Binary, "image", "load", "-i", file); err != nil {
			return err
		}
	}
	return nil
}

// subnets returns the flags of a new network. Every second one also has IPv6.
func (w *world) subnets() []string {
	if n := w.model.next; w.rng.IntN(2) == 0 {
		return []string{"--subnet", fmt.Sprintf("10.%d.%d.0/24", 200+n/256, n%256), "--subnet", fmt.Sprintf("fd00:c:%x::/64", n)}
	}
	return nil
}

// features chooses those of a new service, and returns the end of its command line.
func (w *world) features(name string, s *service) (args []string) {
	for i, net := range s.nets {
		if i == 0 && w.rng.IntN(2) == 0 {
			net = "name=" + net + ",alias=" + name + "-too"
		}
		args = append(args, "--network", net)
	}
	if s.ruled = w.rng.IntN(3) == 0; s.ruled {
		args = append(args, "--allow-from", "0.0.0.0/0:80")
		for _, net := range s.nets {
			args = append(args, s.rule("--allow-from", net)...)
		}
	}
	if sysctl := pick(w, sysctls); w.rng.IntN(3) == 0 && w.lab.Containerd != 0 {
		return append(args, "--sysctl", sysctl, image)
	}
	return append(args, "--", w.whoami())
}

// rule returns a flag with the rule that admits a network's tasks, if the service has rules.
func (s *service) rule(flag, net string) []string {
	if !s.ruled {
		return nil
	}
	return []string{flag, "network=" + net + ":80"}
}

// closed wants a rule to refuse a connection to a port on which the program listens.
func (f *findings) closed(ctx context.Context, node, ns, task, addr string) {
	if f.enough() {
		return
	}
	f.asked(1)
	ctx, cancel := context.WithTimeout(ctx, scaled(requestTime))
	defer cancel()
	c, err := nl.Dial(ctx, ns, "tcp", netip.AddrPortFrom(netip.MustParseAddr(addr), linePort))
	if err == nil {
		err = errors.Join(errors.New("it connects"), c.Close())
	}
	if !refusedNow(err) {
		f.add(fmt.Sprintf("%s: port %d of %s", node, linePort, task), "want it refused by the rules, but: %v", err)
	}
}

// only4 returns the IPv4 addresses of a list.
func only4(addrs []string) (out []string) {
	for _, a := range addrs {
		if !strings.Contains(a, ":") {
			out = append(out, a)
		}
	}
	return out
}
