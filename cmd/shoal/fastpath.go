package main

import (
	"errors"
	"strings"

	"github.com/shoalnet/shoal/agent"
	"github.com/shoalnet/shoal/fastpath/tc"
	"github.com/shoalnet/shoal/internal/nl"
)

// pickFastPath gives cfg those parts of the fast path that --fast-path and the kernel allow, and the
// reason. end removes what doesn't outlast an agent; the parts can be used again after it.
func pickFastPath(cfg *agent.Config, want string, notices *nl.Notices) (end func() error) {
	oneLine := func(err error) string { return strings.Join(strings.Fields(err.Error()), " ") }
	if want == "off" {
		cfg.FastPathReason = "the agent runs with --fast-path off"
		return func() error { return nil }
	}
	if err := tc.Probe(); err != nil {
		cfg.Log.Info("the kernel doesn't support the fast path; every packet passes the rules", "reason", err)
		cfg.FastPathReason = oneLine(err)
		return func() error { return nil }
	}
	parts, reason := tc.Config{Notices: notices}, "the kernel has eBPF with connection tracking"
	if want == "network" {
		reason += "; --fast-path network turns the host bypass off, and balancing in sockets"
	} else {
		if parts.Bypass = tc.CanBypass(); parts.Bypass {
			reason += ", and supports the host bypass"
		} else {
			reason += ", but is too old for the host bypass"
		}
		var err error
		if parts.Sockets, err = tc.NewSockets(cfg.Instance); err == nil {
			reason += "; virtual IPs are balanced in sockets"
		} else {
			reason += "; no balancing in sockets: " + oneLine(err)
		}
	}
	fast := tc.New(parts)
	fast.SendBy(func() []string { return cfg.UnderlayDevices() }) // the caller sets that later
	cfg.FastPath, cfg.FastPathReason = fast, reason
	if parts.Sockets == nil {
		return fast.Close
	}
	cfg.Sockets = parts.Sockets
	return func() error { return errors.Join(parts.Sockets.Close(), fast.Close()) }
}
