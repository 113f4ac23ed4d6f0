package host

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"runtime"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/cpu"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/esp"
)

// aesModules have the kernel's AES for each kind of processor, unless it is built in.
var aesModules = map[string][]string{"amd64": {"aesni_intel"}, "arm64": {"aes_ce_blk", "ghash_ce"}}

// Probe implements esp.Kernel. It tries a device and states in a namespace that it throws away.
func (k *Kernel) Probe(underlay netip.Addr) error {
	x86, arm := cpu.X86.HasAES && cpu.X86.HasPCLMULQDQ, cpu.ARM64.HasAES && cpu.ARM64.HasPMULL
	if !x86 && !arm {
		return errors.New("the processor has no AES instructions")
	}
	return nl.DoNew(func() error {
		if err := netlink.LinkAdd(newDevice()); err != nil {
			return fmt.Errorf("the kernel has no xfrm devices: %w", err)
		}
		if _, err := nl.Sysctl(settings[0][0]); err != nil {
			return errors.New("the kernel has no IPv6, which ESP needs inside")
		}
		loadModules(underlay)
		for i, inner6 := range []bool{false, true} {
			var key esp.Key
			_, _ = rand.Read(key[:]) // it never fails
			s := esp.State{Node: 1, Src: underlay, Dst: underlay, SPI: 0x100 << i, Inner6: inner6}
			if err := install(s, key, true); err != nil {
				return fmt.Errorf("the kernel has no ESP with AES-GCM: %w", err)
			}
		}
		return nil
	})
}

// loadModules loads what the kernel doesn't load by itself, unless the admin has put it on the blacklist. With the
// offload, a large TCP packet stays whole until the card. See esp.Device for IPv6.
func loadModules(underlay netip.Addr) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	args := append([]string{"--all", "--quiet", "--use-blacklist"}, aesModules[runtime.GOARCH]...)
	if underlay.Is4() {
		args = append(args, "esp4_offload")
	}
	_ = exec.CommandContext(ctx, "modprobe", args...).Run() //nolint:gosec // ESP works without them, and the names are constants
}
