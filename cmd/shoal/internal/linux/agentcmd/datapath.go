package agentcmd

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"syscall"

	"github.com/shoalnet/shoal/agent"
	plaintcphost "github.com/shoalnet/shoal/internal/feature/plaintcp/host"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/fastpath/tc"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/ipvs"
	"github.com/shoalnet/shoal/vip/nft"
)

// pickFastPath gives cfg those parts of the fast path that --fast-path and the kernel allow, and the
// reason. end removes what doesn't outlast an agent; the parts can be used again after it.
func pickFastPath(cfg *agent.Config, want string, notices *nl.Notices) (end func() error) {
	oneLine := func(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }
	if want == "off" {
		cfg.FastPathReason = "the agent runs with --fast-path off"
		if err := tc.LeaveWireGuard(cfg.Instance); err != nil {
			cfg.Log.Warn("can't remove an earlier agent's eBPF programs from WireGuard's devices; they do no harm", "error", err)
		}
		return func() error { return nil }
	}
	if err := tc.Probe(); err != nil {
		if errors.Is(err, syscall.EPERM) { // the library would blame the limit of locked memory
			err = errors.New("the agent may not load eBPF programs, which needs CAP_BPF and CAP_NET_ADMIN outside of any user namespace")
		}
		cfg.Log.Info("the kernel doesn't support the fast path; every packet passes the rules", "reason", err)
		cfg.FastPathReason = oneLine(err)
		return func() error { return nil }
	}
	parts := tc.Config{Notices: notices}
	reason := "the kernel has eBPF with connection tracking"
	if want == "network" {
		reason += "; --fast-path network turns the host bypass off, and balancing in sockets"
	} else {
		lacks, limited := tc.LacksOf(want)
		if limited {
			reason = "with --fast-path " + want + ", " + reason
		}
		switch parts.Bypass, parts.Lacks = true, lacks.Here(); {
		case parts.Lacks.Bypass:
			reason += ", but is too old for the host bypass"
		case parts.Lacks.Large:
			reason += ", and supports the host bypass, except for large incoming packets"
		default:
			reason += ", and supports the host bypass"
		}
		var err error
		if parts.Sockets, err = tc.NewSockets(cfg.Instance); err == nil {
			reason += "; virtual IPs are balanced in sockets"
		} else {
			reason += "; no balancing in sockets: " + oneLine(err)
		}
	}
	cards := func() []string { return cfg.UnderlayDevices() } // the caller sets that later
	fast := tc.New(parts)
	fast.SendBy(cards)
	cfg.FastPath, cfg.FastPathReason = fast, reason
	if !parts.Bypass {
		return fast.Close
	}
	plain := plaintcphost.New(plaintcphost.Config{Instance: cfg.Instance, Cards: cards, Notices: notices})
	cfg.PlainTCP = plain
	// The fast path ends first, so that it gives no packets to devices that are going.
	both := func() error { return errors.Join(fast.Close(), plain.Close()) }
	if parts.Sockets == nil {
		return both
	}
	cfg.Sockets = parts.Sockets
	return func() error { return errors.Join(parts.Sockets.Close(), both()) }
}

// pickDataPath chooses the VIP data path, and says why.
func pickDataPath(want string, notices *nl.Notices, log *slog.Logger) (vip.Dataplane, string, error) {
	switch want {
	case "ipvs":
		if err := ipvs.Probe(); err != nil {
			return nil, "", fmt.Errorf("data path ipvs: %w: use --data-path nft, or auto", err)
		}
		return ipvs.New(ipvs.Config{Log: log, Notices: notices}), "set with --data-path", nil
	case "nft":
		if err := nft.Probe(); err != nil {
			return nil, "", fmt.Errorf("data path nft: %w", err)
		}
		return nft.New(nft.Config{Log: log, Notices: notices}), "set with --data-path", nil
	case "auto":
		ipvsErr := ipvs.Probe()
		if ipvsErr == nil {
			return ipvs.New(ipvs.Config{Log: log, Notices: notices}), "the kernel has IPVS", nil
		}
		if err := nft.Probe(); err != nil {
			return nil, "", fmt.Errorf("no VIP data path works here: ipvs: %w; nft: %w", ipvsErr, err)
		}
		log.Warn("IPVS not available; using nftables for virtual IPs", "reason", ipvsErr)
		return nft.New(nft.Config{Log: log, Notices: notices}), ipvsErr.Error(), nil
	}
	return nil, "", fmt.Errorf("data path %q is unknown", want)
}
