package onnode

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// waits returns why this node hasn't completed the steps that turn encryption on, by network ID. The cluster's step has
// the key "". The managers take the next step when no node has a reason.
func (s *Status) waits() (out map[string]string) {
	v := s.view()
	if v == nil || !v.Encryption.Converts {
		return nil
	}
	add := func(id, step string, n *spec.Network) {
		if step == "" || step == spec.EncryptDone {
			return
		}
		if why := s.wait(v, step, n); why != "" {
			if out == nil {
				out = map[string]string{}
			}
			out[id] = why
		}
	}
	add("", v.Encryption.All, nil)
	for i := range v.Networks {
		add(v.Networks[i].ID, v.Networks[i].Encrypting, &v.Networks[i])
	}
	return out
}

// wait is waits for one network, or for the cluster if n is nil.
func (s *Status) wait(v *spec.View, step string, n *spec.Network) string {
	if !v.Complete {
		return "its agent is starting"
	}
	for _, f := range s.cfg.Overlay.Failed() {
		if f.Owner.Kind != objects.Task && (f.Owner.Kind != objects.Network || n != nil && f.Owner.ID == n.ID) {
			return f.Object + ": " + f.Err
		}
	}
	if s.cfg.Bypass != nil {
		if failed := s.cfg.Bypass(); len(failed) > 0 {
			return failed[0].Object + ": " + failed[0].Err
		}
	}
	if step != spec.EncryptAccept || s.cfg.OpenProber == nil {
		return ""
	}
	var names []string
	for _, p := range s.trial.silent(partners(v, n)) {
		names = append(names, p.Name)
	}
	if slices.Sort(names); len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("no answer by WireGuard from %s: open UDP ports %d and %d between the nodes, and run 'shoal doctor' on both",
		spec.Few(names), s.cfg.EncryptionPort, s.cfg.EncryptionPort+1)
}

// checkSteps warns of the steps that this node holds up.
func (s *Status) checkSteps(r *doctor.Report) {
	for _, why := range slices.Compact(slices.Sorted(maps.Values(s.waits()))) {
		r.Add("encryption", doctor.Warn("encryption is being turned on, and waits for this node: "+why, ""))
	}
}

func (s *Status) view() *spec.View {
	if s.cfg.View == nil {
		return nil
	}
	return s.cfg.View()
}

// all reports whether all nodes send all networks encrypted.
func (s *Status) all() bool {
	step := s.cfg.Keys().All
	return s.cfg.All || step == spec.EncryptRefuse || step == spec.EncryptDone
}
