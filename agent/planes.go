package agent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/agent/internal/doctor"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/reconcile"
)

// CheckPlanes reports whether the kernel is as each plane wants it.
func (m *member) CheckPlanes(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	for _, p := range m.data.Planes() {
		failed, first := 0, ""
		for _, o := range p.Status() {
			if o.Phase == reconcile.Failed {
				if failed++; failed == 1 {
					first = o.Object + ": " + o.Err
				}
			}
			r.AddObject(&shoalv1.DoctorResponse_Object{Reconciler: p.Name(), Object: o.Object, Phase: string(o.Phase),
				Op: o.Op, SinceMs: o.Since.UnixMilli(), Error: o.Err, Tries: int32(o.Tries)})
		}
		if failed > 0 {
			if failed > 1 {
				first += fmt.Sprintf(" (and %d more)", failed-1)
			}
			r.Add(p.Name(), doctor.Error("can't set up "+first, ""))
		} else {
			r.Add(p.Name(), doctor.OK(fmt.Sprintf("the kernel is up to date; the last pass took %s", p.Last().Elapsed.Round(time.Microsecond))))
		}
	}
}

// CheckDrops reports how many packets the rules have dropped.
func (m *member) CheckDrops(ctx context.Context, _ *doctor.Node, r *doctor.Report) {
	if m.cfg.Drops != nil {
		if drops, err := m.cfg.Drops(ctx); err != nil {
			r.Add("drops", doctor.Warn("can't read the counters of dropped packets: "+err.Error(), ""))
		} else {
			r.Add("drops", doctor.OK(dropsText(drops)))
		}
	}
}

// CheckConflicts reports kernel objects of other programs that conflict with Shoal's.
func (m *member) CheckConflicts(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	for _, conflict := range m.data.Overlay.Remarks() {
		r.Add("kernel", doctor.Error(conflict, ""))
	}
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
