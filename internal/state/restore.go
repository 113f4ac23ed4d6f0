package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/shoalnet/shoal/spec"
)

// Restore is the inverse of Snapshot. It refuses what contradicts itself.
func Restore(b []byte) (*State, error) {
	s, err := restore(b)
	if err != nil {
		return nil, fmt.Errorf("restore the cluster's state: %w", err)
	}
	return s, nil
}

// decodeSnapshot reads a snapshot that this version can hold.
func decodeSnapshot(b []byte) (*snapshot, error) {
	var in snapshot
	if err := json.Unmarshal(b, &struct {
		Version *int `json:"version"`
		Level   *int `json:"level"`
	}{&in.Version, &in.Level}); err != nil {
		return nil, err
	}
	if in.Level > Level {
		return nil, failf(ErrLevel, "the cluster is at feature level %d, and this Shoal has level %d: use a Shoal of level %d or newer", in.Level, Level, in.Level)
	}
	if in.Version != snapshotVersion {
		return nil, fmt.Errorf("the snapshot has version %d, and this Shoal reads version %d: use the version of Shoal that wrote it", in.Version, snapshotVersion)
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&in); err != nil {
		return nil, err
	}
	return &in, nil
}

// restorer fills a new state from a snapshot.
type restorer struct {
	s  *State
	in *snapshot
}

func restore(b []byte) (*State, error) {
	in, err := decodeSnapshot(b)
	if err != nil {
		return nil, err
	}
	r := restorer{New(), in}
	// Each step needs the objects of those before it.
	for _, step := range []func() error{r.cluster, r.networks, r.nodes, r.services, r.blobs, r.tasks} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	r.s.reindex()
	return r.s, nil
}

func (r restorer) cluster() error {
	s, in := r.s, r.in
	s.index, s.cluster, s.defaultNet, s.lastSubnet = in.Index, in.Cluster, in.Default, in.LastSubnet
	s.lastVNI, s.lastNumber, s.seq = in.LastVNI, in.LastNumber, in.Seq
	s.changed, s.stirred, s.goneFrom, s.listed, s.level = s.index, s.index, s.index, s.index, in.Level
	if err := in.Trust.check(); err != nil {
		return err
	}
	s.trust, s.settings, s.writers.leases = in.Trust, in.Settings, in.Leases
	s.proxy, s.routing.from = in.Proxy, s.index
	s.certificates.restore(in.Certificates)
	s.deploys.restore(in.Deploys)
	s.histories.restore(in.Histories)
	s.notices = in.Notices
	if err := s.restoreAddresses(in.Addresses); err != nil {
		return err
	}
	return cmp.Or(s.users.restore(in.Users), s.audit.restore(in.Audit), s.requests.restore(in.Requests))
}

func (r restorer) networks() error {
	s, in := r.s, r.in
	for _, ns := range in.Networks {
		n := ns.Network
		if err := n.Validate(); err != nil {
			return err
		}
		if s.netNames[n.Name] != "" && n.Driver != spec.DriverBridge || s.networks[n.ID] != nil || (n.Wired() && s.vnis[n.VNI] != "") {
			return fmt.Errorf("network %s or its VNI %d is duplicated", n.Name, n.VNI)
		}
		w, err := newNetwork(n)
		if err != nil {
			return err
		}
		if len(ns.Cursors) != len(w.spaces) {
			return fmt.Errorf("network %s: %d cursors for %d subnets", n.Name, len(ns.Cursors), len(w.spaces))
		}
		for i, c := range ns.Cursors {
			w.spaces[i].SetCursor(c)
		}
		w.resting = ns.Resting
		s.addNetwork(w)
	}
	if s.cluster != nil && s.networks[s.defaultNet] == nil {
		return fmt.Errorf("the default network %q is missing", s.defaultNet)
	}
	return nil
}

func (r restorer) nodes() error {
	s, in := r.s, r.in
	for _, n := range in.Nodes {
		if s.nodes[n.ID] != nil || s.numbers[n.Number] != "" || n.Number < 1 || n.Number > spec.MaxNodes {
			return fmt.Errorf("node %s: its ID or its number %d is duplicated or out of range", n.Name, n.Number)
		}
		s.addNode(&node{Node: n, tasks: map[string]*task{}})
	}
	for _, d := range in.Devices {
		if n := s.nodes[d.Node]; n != nil {
			n.devices, n.addrs = d.Devices, d.Addrs
			s.surroundings.note(n)
		}
	}
	for _, id := range in.Expelled {
		if s.nodes[id] == nil {
			return fmt.Errorf("node %s is expelled, and does not exist", id)
		}
		s.nodes[id].expelled = true
	}
	return nil
}

func (r restorer) services() error {
	s, in := r.s, r.in
	for _, vs := range in.Services {
		v := &service{Service: vs.Service, removed: vs.Removed, rev: vs.Rev, prevRev: vs.PrevRev, past: vs.Past, failsOver: vs.FailsOver, toAll: true}
		v.storage = newStorage(in.Level, vs.Storage)
		if err := cmp.Or(v.Spec.Validate(), checkStoredCanary(v)); err != nil {
			return err
		}
		if s.services[v.ID] != nil || (!v.removed && s.svcNames[v.Spec.Name] != "") {
			return fmt.Errorf("service %s is duplicated", v.Spec.Name)
		}
		for _, a := range v.Spec.Networks {
			// What a removed service would be on is of no use to anyone.
			if s.networks[a.Network] == nil && !v.removed {
				return fmt.Errorf("service %s is on network %s, which does not exist", v.Spec.Name, a.Network)
			}
		}
		for _, a := range v.VIPs {
			if err := s.retake(a.Network, a.Addrs, v.holder()); err != nil {
				return err
			}
		}
		if err := cmp.Or(s.slotAddrs().restore(v), s.outside.restore(v)); err != nil {
			return err
		}
		s.services[v.ID] = v
		s.indexService(v)
		if v.removed {
			s.removed[v.ID] = v
		} else if err := r.publish(v); err != nil {
			return err
		}
	}
	return nil
}

func (r restorer) blobs() error {
	s, in := r.s, r.in
	for _, b := range in.Blobs {
		if err := b.Validate(); err != nil {
			return err
		}
		if s.blobs[b.ID] != nil {
			return fmt.Errorf("%s %s is duplicated", b.Kind, b.Name)
		}
		s.blobs[b.ID] = &b
	}
	return nil
}

func (r restorer) tasks() error {
	s, in := r.s, r.in
	for _, ts := range in.Tasks {
		t := &task{taskRecord: recordOf(ts.Task), seq: ts.Seq, rev: ts.Rev, started: ts.Started, ended: ts.Ended,
			was: ts.Was, volumes: ts.Volumes, asked: ts.Asked, recall: ts.Recall, endedFor: ts.EndedFor}
		if s.tasks[t.ID] != nil || t.seq > s.seq {
			return fmt.Errorf("task %s is duplicated, or its number %d is beyond the last one", t.Name, t.seq)
		}
		if t.Service != "" && s.services[t.Service] == nil {
			return fmt.Errorf("task %s is of service %s, which does not exist", t.Name, t.Service)
		}
		if t.holds() {
			if s.nodes[t.Node] == nil {
				return fmt.Errorf("task %s is on node %s, which does not exist", t.Name, t.Node)
			}
			for _, a := range t.Attachments {
				if err := s.retake(a.Network, s.services[t.Service].unkept(t, a), t.holder()); err != nil {
					return err
				}
			}
		}
		s.put(t)
		if t.Status.State == spec.TaskLost {
			s.dismissals.track(t, s.services[t.Service])
		}
	}
	s.variants.restore(in.Variants)
	s.volumes.restoreStandbys(in.Standbys)
	s.volumes.recovered, s.backups = in.Recovered, in.Backups
	return cmp.Or(s.volumes.restore(in.Volumes, in.Moves, s.index), s.fetches.restore(in.Fetches, s.tasks))
}

// publish gives a service its name, its ports and its routes.
func (r restorer) publish(v *service) error {
	s := r.s
	if err := checkPorts(v.Service); err != nil {
		return err
	}
	for _, id := range v.Ingresses() {
		if s.networks[id] == nil {
			return fmt.Errorf("service %s: its ports lead to network %s, which does not exist", v.Spec.Name, id)
		}
		s.countPublished(id, 1)
	}
	if err := s.routing.conflict(v.Spec.Routes); err != nil {
		return err
	}
	s.routing.add(v, v.Spec.Routes)
	s.nameService(v)
	s.indexPorts(v.Spec.Name, nil, v.Ports)
	return nil
}
