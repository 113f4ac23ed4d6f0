package kernel

import (
	"cmp"
	"context"
	"fmt"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/overlay"
)

// processPlanes names the targets of the planes that change nothing in the kernel.
var processPlanes = map[string]string{"dns": "name server"}

// CheckPlanes reports whether the kernel is as each plane wants it.
func (k *Reader) CheckPlanes(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	for _, p := range k.Data.Planes() {
		failed, first, code := 0, "", cause.SetupFailed
		for _, o := range p.Status() {
			if o.Phase == reconcile.Failed {
				if failed++; failed == 1 {
					if first = o.Object + ": " + o.Err; o.Owner.Kind == overlay.PathOwner {
						first = "VXLAN: " + o.Err
					}
				}
				if p.Name() == "overlay" && (o.Owner.Kind == objects.Network || o.Owner.Kind == overlay.PathOwner) {
					code = cause.NoNetwork
				}
			}
			r.AddObject(&shoalv1.DoctorResponse_Object{Reconciler: p.Name(), Object: o.Object, Phase: string(o.Phase),
				Op: o.Op, SinceMs: o.Since.UnixMilli(), Error: o.Err, Tries: int32(o.Tries)})
		}
		if failed > 0 {
			if failed > 1 {
				first += fmt.Sprintf(" (and %d more)", failed-1)
			}
			r.Add(p.Name(), doctor.Error("can't set up "+first, "").Because(code, cause.Detail, p.Name()))
		} else {
			r.Add(p.Name(), doctor.OK(passed(cmp.Or(processPlanes[p.Name()], "kernel"), p.Last())))
		}
	}
}

// passed describes a plane without failures by its last pass.
func passed(target string, last reconcile.Pass) string {
	if last.Gen == 0 {
		return fmt.Sprintf("the agent hasn't checked the %s since its start", target)
	}
	return fmt.Sprintf("the %s is up to date; the last pass took %s", target, last.Elapsed.Round(time.Microsecond))
}

// CheckConflicts reports kernel objects of other programs that conflict with Shoal's.
func (k *Reader) CheckConflicts(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	for _, conflict := range k.Data.Overlay.Remarks() {
		r.Add("kernel", doctor.Error(conflict, ""))
	}
}
