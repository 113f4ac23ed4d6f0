package renewal

import (
	"context"
	"fmt"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// Check reports what is wrong with the node's certificate.
func (c *Renewer) Check(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	r.Add("certificate", c.certificateChecks(time.Now())...)
}

// certificateChecks looks at the node's certificate. Renewal begins at 80 % of
// its life at the latest: one that has less than a tenth left was not renewed
// for long.
func (c *Renewer) certificateChecks(now time.Time) []doctor.Finding {
	c.mu.Lock()
	failed := c.err
	c.mu.Unlock()
	info, ok := c.cfg.Credentials.Info()
	if !ok {
		return []doctor.Finding{doctor.Error("this node has no certificate, so other nodes reject it", joinAgain(c.cfg.Self().Role))}
	}
	out := certificateFindings(info, c.cfg.Self().Role, failed, now)
	if r := c.cfg.Refusal(); r != "" && now.Before(info.Until) { // else the expiry says why
		out = append(out, doctor.Error("this node and the managers reject each other's certificates: "+r,
			"compare the clocks with 'date -u', and run 'shoal doctor' on those managers. If the CA was replaced while this node was away, "+joinAgain(c.cfg.Self().Role)))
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
		out = append(out, doctor.Error("certificate expired at "+until+", so other nodes reject this one", expiredHint(role, failed)))
	case left < info.Until.Sub(info.From)/10:
		out = append(out, doctor.Warn(fmt.Sprintf("the certificate expires soon, at %s", until), retry))
	}
	if left <= 0 {
		retry = "see the finding about the expiry"
	}
	if failed != nil {
		out = append(out, doctor.Warn("can't renew the certificate: "+strings.ReplaceAll(failed.Error(), "\n", "; "), retry))
	} else if info.Role != role {
		out = append(out, doctor.Warn(fmt.Sprintf("the certificate is for a %s, but this node is a %s", info.Role, role), retry))
	}
	return out
}

// joinAgain advises a node with a role to become a new node. A manager's log may be the cluster's last.
func joinAgain(role string) string {
	if role == spec.RoleManager {
		return "first run 'shoal node ls' on another manager: if that works, replace this manager as the manual's page on recovery says; " +
			"if the other managers are lost for good, run 'shoal init --force-new-cluster' here"
	}
	return "run 'shoal leave --force', then 'shoal join'"
}

// expiredHint says what to do about an expired certificate. failed is why its renewal has failed, or nil.
func expiredHint(role string, failed error) string {
	const clock = "check the clock with 'date -u'. If it is right, "
	switch {
	case role == spec.RoleManager:
		return clock + "start most managers, and unlock them if they are locked: they then renew their certificates by themselves. " +
			"If the others are lost for good, run 'shoal init --force-new-cluster' here, which keeps the services"
	case refused(failed):
		return joinAgain(role)
	}
	return clock + "start the managers: this node then renews its certificate by itself"
}

// clockSlack is how much a clock may be behind without a word.
const clockSlack = 5 * time.Minute

var (
	descCertFrom = metrics.Desc("certificate_not_before_timestamp_seconds", "When the node's certificate was issued.")
	descCertEnd  = metrics.Desc("certificate_not_after_timestamp_seconds", "When the node's certificate ends.")
)

// Collect sends the times of the node's certificate.
func (c *Renewer) Collect(out metrics.Sink) {
	if info, ok := c.cfg.Credentials.Info(); ok {
		out.Gauge(descCertFrom, float64(info.From.Unix()))
		out.Gauge(descCertEnd, float64(info.Until.Unix()))
	}
}

// Report adds to a report which root has signed the node's certificate.
func (c *Renewer) Report(req *shoalv1.ReportRequest) {
	if info, ok := c.cfg.Credentials.Info(); ok {
		req.CertificateRoot = info.Root
	}
}
