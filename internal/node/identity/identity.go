// Package identity keeps who a node is: its ID, name, role and addresses in node.json, and its certificate. Each file
// has a second copy, and the one repairs the other.
package identity

import (
	"encoding/json"
	"net/netip"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/node/checksum"
	"github.com/shoalnet/shoal/internal/state"
)

// Identity is what a node must not forget: who it is and in which cluster. It
// is node.json in the data directory, and a second copy of it.
type Identity struct {
	Format      int           `json:"format"` // Format
	NodeID      string        `json:"node_id"`
	Name        string        `json:"name"`
	Cluster     state.Cluster `json:"cluster"` // Cluster.ID is empty while in none
	Number      int           `json:"number,omitempty"`
	Role        string        `json:"role,omitempty"`
	CA          string        `json:"ca,omitempty"` // digest of the root at the time of init or join; empty: the cluster had no certificates yet
	Addr        netip.Addr    `json:"addr,omitzero"`
	ControlPort int           `json:"control_port,omitempty"`
	GossipPort  int           `json:"gossip_port,omitempty"`
	// Host is the machine's host name at the time when the node got its name; empty: it isn't known.
	Host string `json:"host,omitempty"`
	// ListenAddr is bound by the control and gossip ports, DataPathAddr by VXLAN; zero:
	// Addr, which is the advertised one. With NATed, no interface of this machine has that.
	ListenAddr   netip.Addr `json:"listen_addr,omitzero"`
	DataPathAddr netip.Addr `json:"data_path_addr,omitzero"`
	NATed        bool       `json:"nat,omitempty"`
	// Homes tell where the addresses were that the node listens on. Moved is set if one has ever changed.
	Homes []Home `json:"homes,omitempty"`
	Moved bool   `json:"moved,omitempty"`
	// Outer is for a cluster with the mesh.
	Outer Outer `json:"outer,omitzero"`
	// Solo: the node is in no cluster, and Cluster is a hidden one for its own containers.
	Solo bool `json:"solo,omitempty"`
	// Managers are the control addresses last heard of, for a start while
	// gossip knows nobody yet.
	Managers []string `json:"managers,omitempty"`
}

// Home is an address with its device.
type Home struct {
	Prefix netip.Prefix `json:"prefix"`
	Device string       `json:"device"`
	MAC    string       `json:"mac,omitempty"`
}

// Format is the version of node.json that this build reads and writes.
const Format = 1

// Listen returns the address that the control and gossip ports are bound to.
func (id *Identity) Listen() netip.Addr {
	if id.ListenAddr.IsValid() {
		return id.ListenAddr
	}
	return id.Addr
}

// DataPath returns the address that VXLAN is bound to.
func (id *Identity) DataPath() netip.Addr {
	if id.DataPathAddr.IsValid() {
		return id.DataPathAddr
	}
	return id.Addr
}

// Reached returns where other nodes send VXLAN packets to, if not to Addr.
func (id *Identity) Reached() netip.Addr {
	if id.NATed || id.Solo {
		return netip.Addr{}
	}
	return id.DataPathAddr
}

// encode is node.json.
func (id *Identity) encode() ([]byte, error) {
	b, err := json.MarshalIndent(id, "", "  ")
	if err != nil {
		return nil, err
	}
	return checksum.Indented.Add(append(b, '\n')), nil
}

// Path returns the path of node.json.
func Path(dataDir string) string { return filepath.Join(dataDir, "node.json") }

// Save writes node.json, and its second copy, so that a crash leaves the old or the
// new one.
func (id *Identity) Save(dataDir string) error {
	b, err := id.encode()
	if err != nil {
		return err
	}
	return durable.WriteTwice(Path(dataDir), b)
}
