package state

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// snapshotVersion is that of the format below. A format that an older Shoal
// would misread takes another.
const snapshotVersion = 1

// The snapshot is JSON without maps of ours: the same state gives the same bytes.
// What can be computed from the rest (indices, which addresses are taken) is not
// in it.
type snapshot struct {
	Version    int               `json:"version"`
	Index      uint64            `json:"index"`
	Cluster    *Cluster          `json:"cluster,omitempty"`
	Default    string            `json:"default_network,omitempty"`
	LastSubnet netip.Prefix      `json:"last_subnet"`
	LastVNI    uint32            `json:"last_vni"`
	LastNumber int               `json:"last_number"`
	Seq        uint64            `json:"seq"`
	Networks   []networkSnapshot `json:"networks"`
	Services   []serviceSnapshot `json:"services"`
	Nodes      []spec.Node       `json:"nodes"`
	Tasks      []taskSnapshot    `json:"tasks"`
	Trust      *Trust            `json:"trust,omitempty"`
	Expelled   []string          `json:"expelled,omitempty"` // IDs of nodes
	Level      int               `json:"level,omitempty" level:"1"`
	Blobs      []spec.Blob       `json:"blobs,omitempty" level:"2"`
	Volumes    []volumeSnapshot  `json:"volumes,omitempty" level:"8"`
	Moves      []spec.VolumeMove `json:"volume_moves,omitempty" level:"8"`
	Settings   Settings          `json:"settings,omitzero" level:"10"`
	Addresses  []spec.Address    `json:"addresses,omitempty" level:"11"`

	Proxy        ProxySettings        `json:"proxy,omitzero" level:"11"`
	Certificates certificatesSnapshot `json:"certificates,omitzero" level:"11"`

	Users []spec.User   `json:"users,omitempty" level:"12"`
	Audit []AuditRecord `json:"audit,omitempty" level:"12"`

	Leases   []WriterLease   `json:"leases,omitempty" level:"14"`
	Requests []requestRecord `json:"requests,omitempty" level:"14"`

	Devices []nodeDevices `json:"devices,omitempty" level:"19"`
	Fetches []imageFetch  `json:"fetches,omitempty" level:"22"`
}

type networkSnapshot struct {
	Network spec.Network `json:"network"`
	Cursors []netip.Addr `json:"cursors"` // of its subnets
	Resting resting      `json:"resting,omitzero" level:"15"`
}

type serviceSnapshot struct {
	Service   spec.Service `json:"service"`
	Removed   bool         `json:"removed,omitempty"`
	Rev       uint64       `json:"rev"`
	PrevRev   uint64       `json:"prev_rev,omitempty" level:"2"`
	FailsOver bool         `json:"fails_over,omitempty" level:"8"`
}

type taskSnapshot struct {
	Task    spec.Task      `json:"task"`
	Seq     uint64         `json:"seq"`
	Rev     uint64         `json:"rev,omitempty"`
	Started int64          `json:"started,omitempty"`
	Ended   int64          `json:"ended,omitempty"`
	Was     spec.TaskState `json:"was"`
	Volumes taskVolumes    `json:"volumes,omitzero" level:"8"`
	Asked   []spec.Port    `json:"asked,omitempty" level:"10"`
	Recall  string         `json:"recall,omitempty" level:"21"`
}

// Snapshot returns the whole state. States that the same log led to give the
// same bytes.
func (s *State) Snapshot() ([]byte, error) {
	parts, err := s.SnapshotParts()
	return slices.Concat(parts...), err
}

// SnapshotParts returns the bytes of Snapshot in small parts. Go can't interrupt the copy of one
// large buffer, and a garbage collection that waits for it stops Raft's heartbeats.
func (s *State) SnapshotParts() ([][]byte, error) {
	out := snapshot{Version: snapshotVersion, Index: s.index, Cluster: s.cluster, Default: s.defaultNet, LastSubnet: s.lastSubnet,
		LastVNI: s.lastVNI, LastNumber: s.lastNumber, Seq: s.seq, Trust: s.trust, Level: s.level, Settings: s.settings}
	out.Proxy, out.Certificates = s.proxy, s.certificates.snapshot()
	for _, id := range slices.Sorted(maps.Keys(s.networks)) {
		n := s.networks[id]
		ns := networkSnapshot{Network: n.Network, Resting: n.resting}
		for _, sp := range n.spaces {
			ns.Cursors = append(ns.Cursors, sp.Cursor())
		}
		out.Networks = append(out.Networks, ns)
	}
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		out.Nodes = append(out.Nodes, s.nodes[id].Node)
		if s.nodes[id].expelled {
			out.Expelled = append(out.Expelled, id)
		}
		if devices := s.nodes[id].devices; devices != nil {
			out.Devices = append(out.Devices, nodeDevices{id, devices})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.blobs)) {
		out.Blobs = append(out.Blobs, *s.blobs[id])
	}
	out.Volumes, out.Moves = s.volumes.snapshot()
	out.Addresses, out.Users, out.Audit = s.addresses, s.Users(), s.audit.snapshot()
	out.Leases, out.Requests = s.writers.leases, s.requests.snapshot()
	out.Fetches = s.fetches.snapshot()
	b, err := json.Marshal(out)
	parts := [][]byte{b}
	if err == nil {
		parts, err = fillList(parts, "services", slices.Sorted(maps.Keys(s.services)), func(id string) any {
			v := s.services[id]
			return &serviceSnapshot{v.Service, v.removed, v.rev, v.prevRev, v.failsOver}
		})
	}
	if err == nil {
		tasks := slices.SortedFunc(maps.Values(s.tasks), func(a, b *task) int { return cmp.Compare(a.seq, b.seq) })
		parts, err = fillList(parts, "tasks", tasks, func(t *task) any {
			return &taskSnapshot{t.whole(), t.seq, t.rev, t.started, t.ended, t.was, t.volumes, t.asked, t.recall}
		})
	}
	if err != nil {
		return nil, fmt.Errorf("snapshot of the cluster's state: %w", err)
	}
	return parts, nil
}

// fillList puts a JSON list in the place of a member that is null in the last part. No text of a
// user's can look like that member, because quotes in it are escaped and labels are never null.
func fillList[T any](parts [][]byte, member string, items []T, value func(T) any) ([][]byte, error) {
	if len(items) == 0 {
		return parts, nil
	}
	key := `,"` + member + `":`
	before, after, ok := bytes.Cut(parts[len(parts)-1], []byte(key+"null"))
	if !ok {
		return nil, fmt.Errorf("it has no place for its %s", member)
	}
	parts[len(parts)-1] = before
	separator, comma := []byte(key+"["), []byte(",")
	for _, item := range items {
		b, err := json.Marshal(value(item))
		if err != nil {
			return nil, err
		}
		parts, separator = append(parts, separator, b), comma
	}
	return append(parts, []byte("]"), after), nil
}

// Restore is the inverse of Snapshot. It refuses what contradicts itself.
func Restore(b []byte) (*State, error) {
	s, err := restore(b)
	if err != nil {
		return nil, fmt.Errorf("restore the cluster's state: %w", err)
	}
	return s, nil
}

func restore(b []byte) (*State, error) {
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
	s := New()
	s.index, s.cluster, s.defaultNet, s.lastSubnet = in.Index, in.Cluster, in.Default, in.LastSubnet
	s.lastVNI, s.lastNumber, s.seq = in.LastVNI, in.LastNumber, in.Seq
	s.changed, s.stirred, s.goneFrom, s.listed, s.level = s.index, s.index, s.index, s.index, in.Level
	if err := in.Trust.check(); err != nil {
		return nil, err
	}
	s.trust, s.settings, s.writers.leases = in.Trust, in.Settings, in.Leases
	s.proxy, s.routing.from = in.Proxy, s.index
	s.certificates.restore(in.Certificates)
	if err := s.restoreAddresses(in.Addresses); err != nil {
		return nil, err
	}
	if err := cmp.Or(s.users.restore(in.Users), s.audit.restore(in.Audit), s.requests.restore(in.Requests)); err != nil {
		return nil, err
	}
	for _, ns := range in.Networks {
		n := ns.Network
		if err := n.Validate(); err != nil {
			return nil, err
		}
		if s.netNames[n.Name] != "" || s.networks[n.ID] != nil || (n.Wired() && s.vnis[n.VNI] != "") {
			return nil, fmt.Errorf("network %s or its VNI %d is duplicated", n.Name, n.VNI)
		}
		w, err := newNetwork(n)
		if err != nil {
			return nil, err
		}
		if len(ns.Cursors) != len(w.spaces) {
			return nil, fmt.Errorf("network %s: %d cursors for %d subnets", n.Name, len(ns.Cursors), len(w.spaces))
		}
		for i, c := range ns.Cursors {
			w.spaces[i].SetCursor(c)
		}
		w.resting = ns.Resting
		s.addNetwork(w)
	}
	if s.cluster != nil && s.networks[s.defaultNet] == nil {
		return nil, fmt.Errorf("the default network %q is missing", s.defaultNet)
	}
	for _, n := range in.Nodes {
		if s.nodes[n.ID] != nil || s.numbers[n.Number] != "" || n.Number < 1 || n.Number > spec.MaxNodes {
			return nil, fmt.Errorf("node %s: its ID or its number %d is duplicated or out of range", n.Name, n.Number)
		}
		s.addNode(&node{Node: n, tasks: map[string]*task{}})
	}
	for _, d := range in.Devices {
		if n := s.nodes[d.Node]; n != nil {
			n.devices = d.Devices
		}
	}
	for _, id := range in.Expelled {
		if s.nodes[id] == nil {
			return nil, fmt.Errorf("node %s is expelled, and does not exist", id)
		}
		s.nodes[id].expelled = true
	}
	for _, vs := range in.Services {
		v := &service{Service: vs.Service, removed: vs.Removed, rev: vs.Rev, prevRev: vs.PrevRev, failsOver: vs.FailsOver, toAll: true}
		if err := cmp.Or(v.Spec.Validate(), checkStoredCanary(v)); err != nil {
			return nil, err
		}
		if s.services[v.ID] != nil || (!v.removed && s.svcNames[v.Spec.Name] != "") {
			return nil, fmt.Errorf("service %s is duplicated", v.Spec.Name)
		}
		for _, a := range v.Spec.Networks {
			// What a removed service would be on is of no use to anyone.
			if s.networks[a.Network] == nil && !v.removed {
				return nil, fmt.Errorf("service %s is on network %s, which does not exist", v.Spec.Name, a.Network)
			}
		}
		for _, a := range v.VIPs {
			if err := s.retake(a.Network, a.Addrs, v.holder()); err != nil {
				return nil, err
			}
		}
		if err := cmp.Or(s.slotAddrs().restore(v), s.outside.restore(v)); err != nil {
			return nil, err
		}
		s.services[v.ID] = v
		s.indexService(v)
		if v.removed {
			s.removed[v.ID] = v
		} else {
			if err := checkPorts(v.Service); err != nil {
				return nil, err
			}
			for _, id := range v.Ingresses() {
				if s.networks[id] == nil {
					return nil, fmt.Errorf("service %s: its ports lead to network %s, which does not exist", v.Spec.Name, id)
				}
				s.countPublished(id, 1)
			}
			if err := s.routing.conflict(v.Spec.Routes); err != nil {
				return nil, err
			}
			s.routing.add(v, v.Spec.Routes)
			s.nameService(v)
			s.indexPorts(v.Spec.Name, nil, v.Ports)
		}
	}
	for _, b := range in.Blobs {
		if err := b.Validate(); err != nil {
			return nil, err
		}
		if s.blobs[b.ID] != nil {
			return nil, fmt.Errorf("%s %s is duplicated", b.Kind, b.Name)
		}
		s.blobs[b.ID] = &b
	}
	for _, ts := range in.Tasks {
		t := &task{taskRecord: recordOf(ts.Task), seq: ts.Seq, rev: ts.Rev, started: ts.Started, ended: ts.Ended,
			was: ts.Was, volumes: ts.Volumes, asked: ts.Asked, recall: ts.Recall}
		if s.tasks[t.ID] != nil || t.seq > s.seq {
			return nil, fmt.Errorf("task %s is duplicated, or its number %d is beyond the last one", t.Name, t.seq)
		}
		if t.Service != "" && s.services[t.Service] == nil {
			return nil, fmt.Errorf("task %s is of service %s, which does not exist", t.Name, t.Service)
		}
		if t.holds() {
			if s.nodes[t.Node] == nil {
				return nil, fmt.Errorf("task %s is on node %s, which does not exist", t.Name, t.Node)
			}
			for _, a := range t.Attachments {
				if err := s.retake(a.Network, s.services[t.Service].unkept(t, a), t.holder()); err != nil {
					return nil, err
				}
			}
		}
		s.put(t)
	}
	if err := cmp.Or(s.volumes.restore(in.Volumes, in.Moves, s.index), s.fetches.restore(in.Fetches, s.tasks)); err != nil {
		return nil, err
	}
	s.reindex()
	return s, nil
}
