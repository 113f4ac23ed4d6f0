package onnode

import (
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// waits returns why this node hasn't completed the steps that turn encryption on or off, by network ID. The cluster's
// step has the key "". The managers take the next step when no node has a reason.
func (s *Status) waits() (out map[string]string) {
	v := s.view()
	if v == nil || !v.Encryption.Converts {
		return nil
	}
	add := func(id, why string) {
		if why == "" {
			return
		}
		if out == nil {
			out = map[string]string{}
		}
		out[id] = why
	}
	if e := v.Encryption; e.Changes() {
		add("", s.wait(v, nil, e.Trial(), e.Off != ""))
	}
	for i := range v.Networks {
		if n := &v.Networks[i]; n.Changes() {
			add(n.ID, s.wait(v, n, n.Trial(), n.Decrypting != ""))
		}
	}
	return out
}

// ofWireGuard reports whether a failed object is one that only encrypted packets need.
func ofWireGuard(f reconcile.ObjectStatus) bool {
	op, _ := f.Failure.Op.(overlay.Op)
	switch op.Target.(type) {
	case overlay.WireGuard, overlay.WGPeer:
		return true
	}
	return f.Owner.Kind == overlay.TrialOwner
}

// wait is waits for one network, or for the cluster if n is nil. trial is the ID of its trial network. A broken
// WireGuard doesn't hold up a step that turns encryption off.
func (s *Status) wait(v *spec.View, n *spec.Network, trial string, off bool) string {
	if !v.Complete {
		return "its agent is starting"
	}
	for _, f := range s.cfg.Overlay.Failed() {
		if off && ofWireGuard(f) {
			continue
		}
		if f.Owner.Kind != objects.Task && (f.Owner.Kind != objects.Network || n != nil && f.Owner.ID == n.ID) {
			return f.Object + ": " + f.Err
		}
	}
	if s.cfg.Bypass != nil {
		if failed := s.cfg.Bypass(); len(failed) > 0 {
			return failed[0].Object + ": " + failed[0].Err
		}
	}
	if trial == spec.TrialNetwork.ID {
		if err := s.cantEncrypt(); err != nil {
			return "it has no WireGuard: " + err.Error()
		}
	}
	if trial == "" || s.cfg.OpenProber == nil {
		return ""
	}
	s.trials[trial].follow(v)
	var names []string
	for _, p := range s.trials[trial].silent(partners(v, n)) {
		names = append(names, p.Name)
	}
	if slices.Sort(names); len(names) == 0 {
		return ""
	}
	if off {
		return fmt.Sprintf("no answer by plain VXLAN from %s: open UDP port %d between the nodes", spec.Few(names), v.Underlay.VXLANPort)
	}
	return fmt.Sprintf("no answer by WireGuard from %s: open UDP ports %d and %d between the nodes, and run 'shoal doctor' on both",
		spec.Few(names), s.cfg.EncryptionPort, s.cfg.EncryptionPort+1)
}

// checkSteps warns of the steps that this node holds up.
func (s *Status) checkSteps(r *doctor.Report) {
	v := s.view()
	if v == nil {
		return
	}
	hints := map[string]string{} // by message
	for id, why := range s.waits() {
		n, _ := v.Network(id)
		direction, hint := "on", ""
		if n.Decrypting != "" || id == "" && v.Encryption.Off != "" {
			direction = "off"
		} else if id == "" && v.Encryption.Planned {
			hint = "traffic stays unencrypted until then; to keep it so, run " + advice.DecryptCluster.For()
		}
		hints["encryption is being turned "+direction+", and waits for this node: "+why] = hint
	}
	for _, message := range slices.Sorted(maps.Keys(hints)) {
		r.Add("encryption", doctor.Warn(message, hints[message]))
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
	return s.cfg.Keys().ProbeNetwork(s.cfg.All).Encrypted
}
