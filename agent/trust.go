package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/assignment"
	"github.com/shoalnet/shoal/agent/internal/doctor"
	"github.com/shoalnet/shoal/agent/internal/metrics"
	"github.com/shoalnet/shoal/agent/internal/wake"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/peer"
	"github.com/shoalnet/shoal/spec"
)

// nodeList is who is in the cluster, and as what.
type nodeList struct {
	index uint64
	roles map[string]string
	of    *assignment.Assignment
}

func listOf(a *assignment.Assignment) *nodeList {
	l := &nodeList{index: a.Index, of: a, roles: make(map[string]string, len(a.Nodes))}
	for _, n := range a.Nodes {
		l.roles[n.ID] = n.Role
	}
	return l
}

// standing implements peer.Standing: by the assignment, or by this node's own
// copy of the managers' state, whichever is newer.
func (m *member) standing(id string) (role string, index uint64) {
	if l := m.nodes.Load(); l != nil {
		role, index = l.roles[id], l.index
	}
	if mgr := m.manager.Current(); mgr != nil {
		if r, i := mgr.Standing(id); i > index {
			return r, i
		}
	}
	return role, index
}

// takeNodes takes up the node list and the authority of an assignment.
func (m *member) takeNodes(a *assignment.Assignment) {
	if l := m.nodes.Load(); l != nil && a.SameNodes(l.of.Plane()) {
		m.nodes.Store(&nodeList{index: a.Index, of: a, roles: l.roles})
	} else {
		m.nodes.Store(listOf(a))
	}
	if a.Trust != nil && len(a.Trust.Roots) > 0 {
		// They are saved by certLoop.
		if err := m.creds.SetRoots(a.Trust.Roots); err != nil {
			m.log.Error("can't use the cluster's CA certificates", "error", err)
		}
	}
	m.peer.Recheck()
	wake.Up(m.certWake)
}

// Timers of the node's own certificate.
const (
	certInterval = 30 * time.Second // between looks without a reason
	certTimeout  = 5 * time.Second  // for the managers' answer
	certRetry    = time.Second      // after a failure, doubled up to certInterval
)

// certLoop keeps the node's certificate and role as the managers have it.
func (m *member) certLoop() {
	wait := certInterval
	if m.creds.Due() { // the machine was off for long
		wait = certRetry
	}
	for {
		t := time.NewTimer(wait)
		select {
		case <-m.ctx.Done():
			t.Stop()
			return
		case <-m.certWake:
		case <-t.C:
		}
		t.Stop()
		err := m.mindCertificate()
		m.mu.Lock()
		m.certErr = err
		m.mu.Unlock()
		switch {
		case err == nil:
			wait = certInterval
		case m.ctx.Err() != nil:
			return
		default:
			if wait == certInterval {
				wait = certRetry / 2
			}
			wait = min(2*wait, certInterval)
			m.log.Warn("can't renew this node's certificate or role; retrying", "error", err)
		}
	}
}

// mindCertificate renews the certificate when it is due, or is not what it should
// be, and takes up the role that the managers gave this node: as a manager only
// once it can show a certificate for that.
func (m *member) mindCertificate() error {
	m.mu.Lock()
	a, fresh := m.assigned, m.fresh
	role := m.ident.Role
	m.mu.Unlock()
	want, signs := role, ""
	if a != nil && fresh {
		if n := a.Node(m.ident.NodeID); n != nil {
			want = n.Role
		}
		if a.Trust != nil {
			signs = a.Trust.Signs
		}
	}
	var err error
	switch {
	case want == spec.RoleWorker && role == spec.RoleManager:
		err = m.setRole(want)
	case want == spec.RoleWorker && m.leftover:
		err = m.giveUp()
	}
	info, _ := m.creds.Info()
	if info.Role != want || signs != "" && info.Root != signs || m.creds.Due() {
		err = errors.Join(err, m.renew(info.Role != want))
	}
	if err := errors.Join(err, m.settleCertificate()); err != nil {
		return err
	}
	if err := m.manager.KeepLock(); err != nil {
		return err
	}
	if want != role && want == spec.RoleManager {
		return m.setRole(want)
	}
	return nil
}

// renew asks the managers for another certificate, and shows it.
func (m *member) renew(otherRole bool) error {
	ctx, cancel := context.WithTimeout(m.ctx, certTimeout)
	defer cancel()
	resp, err := m.client.RenewCertificate(ctx, connect.NewRequest(&shoalv1.RenewCertificateRequest{Node: m.ident.NodeID}))
	if err != nil {
		return fmt.Errorf("renew this node's certificate: %w", err)
	}
	if err := m.creds.Set(resp.Msg.Certificate.GetChain(), resp.Msg.Certificate.GetRoots()); err != nil {
		return fmt.Errorf("renew this node's certificate: the managers' answer: %w", err)
	}
	if otherRole {
		// Others know this node by the old one on the connections that it made.
		m.peer.Redial()
	}
	m.renewed = resp.Msg
	return nil
}

// settleCertificate does what is left to be done for the certificate and the roots that
// this node shows and trusts: again, for as long as the disk refuses it.
func (m *member) settleCertificate() error {
	if m.creds.Unsaved() {
		if err := m.creds.Save(peer.Path(m.cfg.DataDir)); err != nil {
			return err
		}
	}
	if m.renewed == nil {
		return nil
	}
	if err := m.manager.TakeLock(m.renewed.Lock); err != nil {
		return err
	}
	m.renewed = nil
	m.reports.Wake()
	info, _ := m.creds.Info()
	m.log.Info("certificate renewed", "role", info.Role, "until", info.Until.UTC().Format(time.RFC3339), "ca", info.Root)
	return nil
}

// setRole takes up the role that the managers gave this node.
func (m *member) setRole(role string) error {
	m.log.Info("role changed", "from", m.role(), "to", role)
	m.mu.Lock()
	m.ident.Role = role
	name, number := m.ident.Name, m.ident.Number
	m.mu.Unlock()
	m.saveIdentity()
	var err error
	if role == spec.RoleManager {
		m.leftover = false
		m.manager.Keep()
	} else {
		err = m.giveUp()
	}
	m.g.SetMeta(name, number, role)
	m.reports.Wake()
	return err
}

// giveUp ends this node's part among the managers, and removes what it had for it: again,
// for as long as the disk refuses that.
func (m *member) giveUp() error {
	err := m.manager.Stop()
	if m.leftover = err != nil; m.leftover {
		return fmt.Errorf("can't remove the old Raft log: %w", err)
	}
	return nil
}

// certificateChecks looks at the node's certificate. Renewal begins at 80 % of
// its life at the latest: one that has less than a tenth left was not renewed
// for long.
func (m *member) certificateChecks(now time.Time) []doctor.Finding {
	m.mu.Lock()
	failed := m.certErr
	m.mu.Unlock()
	info, ok := m.creds.Info()
	if !ok {
		return []doctor.Finding{doctor.Error("this node has no certificate, so other nodes reject it", "run 'shoal leave --force', then 'shoal join'")}
	}
	out := certificateFindings(info, m.role(), failed, now)
	if r := m.fwd.Refusal(); r != "" {
		out = append(out, doctor.Error("this node and the managers reject each other's certificates: "+r,
			"if the CA was replaced while this node was away, or its certificate expired, run 'shoal leave --force', then 'shoal join'"))
	}
	if out == nil {
		out = []doctor.Finding{doctor.OK(fmt.Sprintf("%s, until %s", info.Role, info.Until.UTC().Format(time.RFC3339)))}
	}
	return out
}

// certificateFindings is what is wrong with a certificate; it is pure.
func certificateFindings(info peer.Info, role string, failed error, now time.Time) []doctor.Finding {
	var out []doctor.Finding
	until := info.Until.UTC().Format(time.RFC3339)
	left := info.Until.Sub(now)
	retry := "it is renewed automatically once the leader responds: check the managers with 'shoal node ls'"
	switch {
	case now.Before(info.From.Add(-clockSlack)):
		out = append(out, doctor.Error(fmt.Sprintf("this node's clock is wrong: it says %s, and the certificate was issued at %s, so other nodes may reject this one",
			now.UTC().Format(time.RFC3339), info.From.UTC().Format(time.RFC3339)), "set the clock, for example with 'timedatectl set-ntp true'"))
	case left <= 0:
		out = append(out, doctor.Error("certificate expired at "+until+", so other nodes reject this one", "if the clock is right, run 'shoal leave --force', then 'shoal join'"))
	case left < info.Until.Sub(info.From)/10:
		out = append(out, doctor.Warn(fmt.Sprintf("the certificate expires soon, at %s", until), retry))
	}
	if failed != nil {
		out = append(out, doctor.Warn("can't renew the certificate: "+strings.ReplaceAll(failed.Error(), "\n", "; "), retry))
	} else if info.Role != role {
		out = append(out, doctor.Warn(fmt.Sprintf("the certificate is for a %s, but this node is a %s", info.Role, role), retry))
	}
	return out
}

// clockSlack is how much a clock may be behind without a word.
const clockSlack = 5 * time.Minute

// PeerStats tell how connections between nodes are; false while the node is in
// no cluster. For metrics.
func (a *Agent) PeerStats() (peer.Stats, peer.Info, bool) {
	m := a.current()
	if m == nil {
		return peer.Stats{}, peer.Info{}, false
	}
	info, ok := m.creds.Info()
	return m.peer.Stats(), info, ok
}

// checkCertificate reports what is wrong with the node's certificate.
func (m *member) checkCertificate(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	r.Add("certificate", m.certificateChecks(time.Now())...)
}

var (
	descCertFrom = metrics.Desc("certificate_not_before_timestamp_seconds", "When the node's certificate was issued.")
	descCertEnd  = metrics.Desc("certificate_not_after_timestamp_seconds", "When the node's certificate ends.")
)

// collectCertificate sends the times of the node's certificate.
func (m *member) collectCertificate(out metrics.Sink) {
	if info, ok := m.creds.Info(); ok {
		out.Gauge(descCertFrom, float64(info.From.Unix()))
		out.Gauge(descCertEnd, float64(info.Until.Unix()))
	}
}

// reportCertificate adds to a report which root has signed the node's certificate.
func (m *member) reportCertificate(req *shoalv1.ReportRequest) {
	if info, ok := m.creds.Info(); ok {
		req.CertificateRoot = info.Root
	}
}
