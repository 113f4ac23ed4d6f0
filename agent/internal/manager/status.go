package manager

import (
	"cmp"
	"errors"

	"github.com/shoalnet/shoal/agent/internal/disk"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/peer"
)

// Leader returns the ID of the managers' leader as far as this node knows.
func (h *Host) Leader() string {
	h.mu.Lock()
	mgr := h.manager
	h.mu.Unlock()
	if mgr == nil {
		return ""
	}
	id, _ := mgr.Leader()
	return id
}

// Fault returns why this node does not work as the manager that it is; nil when it
// does, or is none.
func (h *Host) Fault() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.err == nil && h.manager != nil {
		return h.manager.Stuck()
	}
	return h.err
}

const lostHint = "it rejoins automatically when the other managers have a leader. If they can't elect one, run 'shoal init --force-new-cluster' on one that has its log. If no manager has the cluster's state any more, run 'shoal snapshot restore', or 'shoal leave --force' and then 'shoal init' or 'shoal join'"

// Faults returns what keeps the manager from working with its store. diskHint is the advice for a failing disk.
func (h *Host) Faults(diskHint string) []disk.Fault {
	const name = "managers' log"
	var lost *control.StoreLostError
	var stuck *control.StuckError
	err, hint := h.Fault(), "the agent retries every second, and the node's tasks continue"
	if errors.As(err, &lost) {
		hint = lostHint
	} else if errors.As(err, &stuck) {
		hint = "upgrade Shoal on this node; its tasks continue"
	}
	out := disk.FaultOf(name, err, hint)
	h.mu.Lock()
	out = append(out, disk.FaultOf("the change of autolock", h.resealErr, "make room for a copy of the managers' log; the "+
		"agent retries every minute")...)
	h.mu.Unlock()
	if mgr := h.Current(); mgr != nil {
		out = append(out, disk.FaultOf(name, mgr.DiskErr(), diskHint)...)
	}
	return out
}

// Signer returns the cluster's CA with its key, from the log of the manager that runs.
func (h *Host) Signer() (*peer.Root, error) {
	if mgr := h.Current(); mgr != nil {
		return mgr.Signer()
	}
	return nil, cmp.Or(h.Fault(), errors.New("this node's manager doesn't run"))
}

// Report adds to a report whether a manager runs, and whether its store is sealed.
func (h *Host) Report(req *shoalv1.ReportRequest) {
	if mgr := h.Current(); mgr != nil {
		req.ManagerReady, req.Locked = true, mgr.Autolock().Sealed()
	}
}

// Collect sends the metrics of the manager, if one runs.
func (h *Host) Collect(out metrics.Sink) {
	if mgr := h.Current(); mgr != nil {
		mgr.Collect(out)
	}
}
