package servicecmd

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/cmd/shoal/internal/serviceflags"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// TestOrderFlag: what is stored of --update-order, and what the inspects show of it.
func TestOrderFlag(t *testing.T) {
	mounts := []spec.Mount{{Type: spec.MountVolume, Source: "data", Target: "/data"}}
	delayed := &spec.UpdateConfig{Parallelism: 1, Order: spec.StartFirst, Monitor: spec.DefaultMonitor} // as version 4 stored it
	for _, k := range []struct {
		args    string
		was     *spec.UpdateConfig
		mounts  []spec.Mount
		order   string // that is in force
		overlap bool
	}{
		{"", nil, mounts, spec.StopFirst, false},
		{"", nil, nil, spec.StartFirst, false},
		{"--update-delay 1s", nil, mounts, spec.StopFirst, false},
		{"--update-delay 1s", delayed, mounts, spec.StopFirst, false},
		{"--update-order start-first", nil, mounts, spec.StartFirst, true},
		{"--update-order start-first", delayed, mounts, spec.StartFirst, true},
		{"--update-order start-first", nil, nil, spec.StartFirst, false},
		{"--update-order stop-first", &spec.UpdateConfig{Order: spec.StartFirst, Overlap: true}, mounts, spec.StopFirst, false},
	} {
		cmd := &cobra.Command{}
		flags := serviceflags.Add(cmd, serviceflags.Update, nil)
		if err := cmd.ParseFlags(strings.Fields(k.args)); err != nil {
			t.Fatal(err)
		}
		s := spec.Service{Spec: spec.ServiceSpec{Task: spec.TaskSpec{Container: spec.Container{Image: "postgres", Mounts: k.mounts}}}}
		s.Spec.Update = k.was
		edit := client.EditService(api.Service(s, 0))
		if _, err := flags.Update(t.Context(), edit, nil); err != nil {
			t.Fatal(err)
		}
		s.Spec.Update = api.ToUpdateConfig(edit.Spec.Update)
		got := s.Spec.UpdatePolicy()
		lostDefault := got.Parallelism != 1 && k.was == nil
		wrongOverlap := s.Spec.Update != nil && s.Spec.Update.Overlap != k.overlap
		if got.Order != k.order || lostDefault || wrongOverlap {
			t.Errorf("%q after %+v: %+v, want %s", k.args, k.was, s.Spec.Update, k.order)
		}
		wire := api.Service(s, 0)
		js, err := view.ToServiceJSON(wire, nil)
		if err != nil {
			t.Fatal(err)
		}
		text, err := json.Marshal(js.Spec)
		if err != nil {
			t.Fatal(err)
		}
		if stop := k.order == spec.StopFirst; strings.Contains(string(text), `"order":"stop-first"`) != stop {
			t.Errorf("%q: inspect has %s", k.args, text)
		}
		var out bytes.Buffer
		if err := view.PrettyService(&out, wire, nil); err != nil || !strings.Contains(out.String(), "Update order:       "+k.order) {
			t.Errorf("%q: %v, inspect --pretty has %s", k.args, err, out.String())
		}
		d, err := docker.ServiceView(wire, nil)
		if err != nil {
			t.Fatal(err)
		}
		if d := d["Spec"].(docker.Object)["UpdateConfig"].(docker.Object); d["Order"] != k.order {
			t.Errorf("%q: Docker's form has %v", k.args, d)
		}
	}
}
