package renewal

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

func TestCertificateFindings(t *testing.T) {
	from := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	info := peer.Info{Subject: peer.Subject{ID: "n", Role: spec.RoleWorker}, From: from, Until: from.Add(90 * 24 * time.Hour)}
	for name, k := range map[string]struct {
		at     time.Duration
		role   string
		failed error
		want   []string
	}{
		"new":               {at: time.Minute},
		"to be renewed":     {at: 80 * 24 * time.Hour},
		"ends soon":         {at: 82 * 24 * time.Hour, want: []string{"warn: the certificate expires soon, at 2030-04-01T00:00:00Z"}},
		"ended":             {at: 91 * 24 * time.Hour, want: []string{"error: certificate expired at 2030-04-01"}},
		"clock behind":      {at: -time.Hour, want: []string{"error: this node's clock is wrong: it says 2029-12-31T23:00:00Z"}},
		"CA is not reached": {at: time.Hour, failed: errors.New("no manager"), want: []string{"warn: can't renew the certificate: no manager"}},
		"another role":      {at: time.Hour, role: spec.RoleManager, want: []string{"warn: the certificate is for a worker, but this node is a manager"}},
	} {
		role := k.role
		if role == "" {
			role = info.Role
		}
		got := certificateFindings(info, role, k.failed, from.Add(k.at))
		if len(got) != len(k.want) {
			t.Errorf("%s: %v, want %v", name, got, k.want)
			continue
		}
		for i, f := range got {
			if !strings.HasPrefix(f.Status+": "+f.Message, k.want[i]) || f.Hint == "" {
				t.Errorf("%s: %+v, want %s", name, f, k.want[i])
			}
		}
	}
}
