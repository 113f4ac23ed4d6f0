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

	Variants []Variants `json:"variants,omitempty" level:"27"`

	Deploys   []*deploy  `json:"deploys,omitempty" level:"28"`
	Histories []*History `json:"histories,omitempty" level:"30"`

	Notices   Notices        `json:"notices,omitzero" level:"30"`
	Standbys  []spec.Standby `json:"standbys,omitempty" level:"30"`
	Recovered int64          `json:"recovered,omitempty" level:"30"`
	Backups   Backups        `json:"backups,omitzero" level:"30"`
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
	Past      jobPast      `json:"job_past,omitzero" level:"30"`
	FailsOver bool         `json:"fails_over,omitempty" level:"8"`
	Storage   storage      `json:"storage,omitzero" level:"30"`
}

type taskSnapshot struct {
	Task     spec.Task      `json:"task"`
	Seq      uint64         `json:"seq"`
	Rev      uint64         `json:"rev,omitempty"`
	Started  int64          `json:"started,omitempty"`
	Ended    int64          `json:"ended,omitempty"`
	Was      spec.TaskState `json:"was"`
	Volumes  taskVolumes    `json:"volumes,omitzero" level:"8"`
	Asked    []spec.Port    `json:"asked,omitempty" level:"10"`
	Recall   string         `json:"recall,omitempty" level:"21"`
	EndedFor string         `json:"ended_for,omitempty" level:"30"`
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
		if n := s.nodes[id]; n.devices != nil || n.addrs != nil {
			out.Devices = append(out.Devices, nodeDevices{id, n.devices, n.addrs})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.blobs)) {
		out.Blobs = append(out.Blobs, *s.blobs[id])
	}
	out.Volumes, out.Moves = s.volumes.snapshot()
	out.Standbys, out.Recovered, out.Backups = s.Standbys(), s.volumes.recovered, s.backups
	out.Addresses, out.Users, out.Audit = s.addresses, s.Users(), s.audit.snapshot()
	out.Leases, out.Requests = s.writers.leases, s.requests.snapshot()
	out.Fetches, out.Variants = s.fetches.snapshot(), s.variants.snapshot()
	out.Deploys, out.Histories, out.Notices = s.deploys.snapshot(), s.histories.snapshot(), s.notices
	b, err := json.Marshal(out)
	parts := [][]byte{b}
	if err == nil {
		parts, err = fillList(parts, "services", slices.Sorted(maps.Keys(s.services)), func(id string) any {
			v := s.services[id]
			return &serviceSnapshot{v.Service, v.removed, v.rev, v.prevRev, v.past, v.failsOver, v.storage.snapshot()}
		})
	}
	if err == nil {
		tasks := slices.SortedFunc(maps.Values(s.tasks), func(a, b *task) int { return cmp.Compare(a.seq, b.seq) })
		parts, err = fillList(parts, "tasks", tasks, func(t *task) any {
			return &taskSnapshot{t.whole(), t.seq, t.rev, t.started, t.ended, t.was, t.volumes, t.asked, t.recall, t.endedFor}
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
