package sim

import (
	"context"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/app"
	"github.com/shoalnet/shoal/spec"
)

// observed connects each program with OBSERVED=1 to the witness, and tells it who it is. Its service then needs no
// mount for that, which could change its placement, and no template, which Compose files lack.
type observed struct{ *leased }

// Create also replaces SLOT in the variable VOLUME.
func (o observed) Create(ctx context.Context, t runtime.Task) (runtime.Sandbox, error) {
	if env := app.Environment(t.Spec.Env); env["OBSERVED"] == "1" {
		service, rest, _ := strings.Cut(t.Name, ".")
		slot, _, _ := strings.Cut(rest, ".")
		t.Spec.Env = slices.Concat(t.Spec.Env, []string{"SERVICE=" + service, "SLOT=" + slot, "TASK=" + t.ID, "NODE=" + o.images.node,
			"VOLUME=" + strings.ReplaceAll(env["VOLUME"], "SLOT", slot)})
		witness := spec.Mount{Type: spec.MountBind, Source: o.files.common, Target: filepath.Dir(app.WitnessSocket), ReadOnly: true}
		t.Spec.Mounts = append(slices.Clone(t.Spec.Mounts), witness)
	}
	return o.leased.Create(ctx, t)
}
