package agent

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/identity"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/reconcile"
	"github.com/shoalnet/shoal/runtime/cgroup"
)

// leader is the ID of the managers' leader as far as this node knows.
func (m *member) leader() string {
	m.mu.Lock()
	mgr := m.manager
	m.mu.Unlock()
	if mgr == nil {
		return ""
	}
	id, _ := mgr.Leader()
	return id
}

// checkFunc adds a line to doctor's result.
type checkFunc func(name, status, msg, hint string)

// report adds all findings of one check.
func report(check checkFunc, name string, fs []finding) {
	for _, f := range fs {
		check(name, f.status, f.message, f.hint)
	}
}

// Examine returns doctor's warnings and problems of this node, for the page of a manager.
func (a *nodeAPI) Examine(ctx context.Context, _ *connect.Request[shoalv1.DoctorRequest]) (*connect.Response[shoalv1.DoctorResponse], error) {
	checks := slices.DeleteFunc(a.doctor(ctx, false).Checks, func(c *shoalv1.DoctorResponse_Check) bool { return c.Status == "ok" })
	return connect.NewResponse(&shoalv1.DoctorResponse{Checks: checks}), nil
}

// doctor reports the health of this node: what it can see for itself. With lists, a manager also
// checks all objects of the cluster.
func (a *Agent) doctor(ctx context.Context, lists bool) *shoalv1.DoctorResponse {
	resp := &shoalv1.DoctorResponse{}
	check := func(name, status, msg, hint string) {
		resp.Checks = append(resp.Checks, &shoalv1.DoctorResponse_Check{Name: name, Status: status, Message: msg, Hint: hint})
	}
	check("data path", "ok", fmt.Sprintf("virtual IPs use %s (%s)", a.cfg.VIP.Name(), a.cfg.VIPReason), "")
	switch ok, what := a.containers(ctx); {
	case ok:
		check("containers", "ok", what, "")
	case a.cfg.Images == nil:
		check("containers", "ok", "this node runs host tasks only, because --containerd is empty", "")
	default:
		check("containers", "warn", "containerd does not respond, so this node starts no new containers: "+what, "run 'systemctl start containerd', or install containerd and runc")
	}
	if s := cgroup.Supported(); s.Version == 0 || len(s.Missing) > 0 {
		check("limits", "warn", "control groups are incomplete, so some limits of tasks have no effect: "+s.String(), "boot with cgroup_enable=memory, or let the agent write to /sys/fs/cgroup")
	} else {
		check("limits", "ok", "control groups "+s.String(), "")
	}
	m := a.current()
	if m == nil {
		a.memberR.RLock()
		unfit := a.unfit
		a.memberR.RUnlock()
		var lost *identity.LostError
		var newer *identity.NewerError
		if errors.As(unfit, &lost) || errors.As(unfit, &newer) {
			check("identity", "error", unfit.Error(), "")
		} else if unfit != nil {
			check("certificate", "error", unfit.Error(), "run 'shoal leave --force', then 'shoal init' or 'shoal join'")
		} else if names := a.strays(ctx); len(names) > 0 {
			check("tasks", "error", straysMessage(names), straysHint)
		} else if f := a.startFinding(); f != nil {
			check("cluster", f.status, f.message, f.hint)
		} else {
			check("cluster", "warn", "this node is in no cluster, so it runs no tasks", "run 'shoal init' for a new cluster, or 'shoal join'")
		}
		return resp
	}
	check("cluster", "ok", fmt.Sprintf("this node is a %s of cluster %s", m.role(), m.ident.Cluster.ID), "")

	for _, c := range m.certificateChecks(time.Now()) {
		check("certificate", c.status, c.message, c.hint)
	}
	switch level, waiting := m.assignment().Levels(); {
	case level > state.Level:
		check("version", "error", fmt.Sprintf("this node's Shoal is too old: it has feature level %d, and the cluster uses level %d, so new features don't work here", state.Level, level), "upgrade Shoal on this node")
	case len(waiting) > 0:
		check("version", "warn", fmt.Sprintf("some managers run an older version, so the cluster stays at feature level %d instead of %d: %s", level, state.Level, strings.Join(waiting, ", ")),
			"upgrade Shoal there, or remove managers that are gone with 'shoal node rm'")
	default:
		check("version", "ok", fmt.Sprintf("%s, feature level %d", a.cfg.Version, state.Level), "")
	}
	objects, unreached, noLeader := m.doctorObjects(ctx, lists)
	m.doctorNodes(ctx, noLeader, check)
	if objects != nil {
		report(check, "ports", reportedFindings(m.name(), objects.nodes, objects.tasks))
		report(check, "paths", farPathFindings(m.name(), objects.nodes, m.pathPort()))
	}
	if objects != nil && objects.whole {
		report(check, "names", nameFindings(objects))
		report(check, "services", serviceFindings(objects))
		report(check, "volumes", volumeFindings(objects))
		report(check, "rules", policyFindings(objects))
	}
	faults := m.diskFaults()
	for _, f := range faults {
		check(f.name, "error", f.message, f.hint)
	}
	if len(faults) == 0 {
		check("disk", "ok", "the agent's state is kept in "+a.cfg.DataDir, "")
	}
	m.doctorPaths(unreached, check)
	m.doctorEncryption(check)
	m.doctorHost(ctx, check)
	m.doctorClaims(check)
	for _, p := range m.data.Planes() {
		failed, first := 0, ""
		for _, o := range p.Status() {
			if o.Phase == reconcile.Failed {
				if failed++; failed == 1 {
					first = o.Object + ": " + o.Err
				}
			}
			resp.Objects = append(resp.Objects, &shoalv1.DoctorResponse_Object{Reconciler: p.Name(), Object: o.Object, Phase: string(o.Phase),
				Op: o.Op, SinceMs: o.Since.UnixMilli(), Error: o.Err, Tries: int32(o.Tries)})
		}
		if failed > 0 {
			if failed > 1 {
				first += fmt.Sprintf(" (and %d more)", failed-1)
			}
			check(p.Name(), "error", "can't set up "+first, "")
		} else {
			check(p.Name(), "ok", fmt.Sprintf("the kernel is up to date; the last pass took %s", p.Last().Elapsed.Round(time.Microsecond)), "")
		}
	}
	if a.cfg.Drops != nil {
		if drops, err := a.cfg.Drops(ctx); err != nil {
			check("drops", "warn", "can't read the counters of dropped packets: "+err.Error(), "")
		} else {
			check("drops", "ok", dropsText(drops), "")
		}
	}
	for _, r := range m.data.Overlay.Remarks() {
		check("kernel", "error", r, "")
	}
	if v := m.data.View(); v != nil {
		n := places(v)
		report(check, "own network", ownFindings(ctx, a.cfg.Tracer, n, v.Underlay.Addr, lists))
		report(check, "conntrack", conntrackFindings(a.cfg.Tracer, n.Places))
	}
	if faults := a.cfg.Runtime.Faults(); len(faults) > 0 {
		for _, name := range slices.Sorted(maps.Keys(faults)) {
			check("tasks", "error", "task "+name+": "+faults[name], "")
		}
	} else {
		check("tasks", "ok", "no problems with running tasks", "")
	}
	if a.cfg.DockerFindings != nil {
		for _, f := range a.cfg.DockerFindings() {
			check("docker", "warn", f, "")
		}
	}
	report(check, "firewall", m.firewallFindings(ctx))
	return resp
}

// dropsText lists how many packets were dropped, by reason.
func dropsText(drops []overlay.Drop) string {
	by := map[string]uint64{}
	for _, d := range drops {
		if d.Packets > 0 {
			by[d.Reason] += d.Packets
		}
	}
	if len(by) == 0 {
		return "no packets dropped"
	}
	var out []string
	for _, why := range slices.Sorted(maps.Keys(by)) {
		out = append(out, fmt.Sprintf("%s %d", why, by[why]))
	}
	return "dropped packets: " + strings.Join(out, ", ")
}
