package vxlan

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
)

// Why rules drop or refuse. Each rule that does has a counter, and its reason at the
// end of its comment.
const (
	whySpoofed   = "spoofed-source"   // a task's packet with an address that is not its own
	whyNeighbour = "link-local"       // a task's packet from or to a link-local IPv6 address
	whyAlone     = "icc-off"          // from task to task on a network with icc=false
	whyForeign   = "foreign-source"   // another node's packet with an address that is none of the network's
	whyForward   = "not-forwarded"    // what has no business to cross the network's namespace
	whyTooBig    = "packet-too-big"   // says to the namespace itself that a packet was too big
	whyLeak      = "untranslated"     // would leave with a task's own address
	whyTaskVXLAN = "vxlan-from-task"  // a task's packet to the VXLAN port
	whyNoMember  = "vxlan-not-member" // VXLAN of ours from who is no node
	whyPlain     = "not-encrypted"    // of an encrypted network, and outside of WireGuard
	whyNoVXLAN   = "wireguard-only"   // inside of WireGuard, and of no encrypted network
	whyAgent     = "agent-port"       // a task's packet to a node's agent
	whyNetworks  = "between-networks" // from one network's way out to another's
	whyNoReply   = "not-a-reply"      // from outside into a way out
	whyNoRouter  = "no-router"        // between devices that the host did not route between before
)

// Drops reads how much each rule has dropped or refused: by namespace and reason,
// of this node since the table was last written. It may be called from any
// goroutine.
func (d *Dataplane) Drops(ctx context.Context) ([]overlay.Drop, error) {
	names, err := nl.List(d.netnsPrefix())
	if err != nil {
		return nil, err
	}
	var out []overlay.Drop
	for _, ns := range append([]string{""}, names...) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		tables := []string{overlay.FilterTable, reserved.TablePolicy, reserved.TableIngress, reserved.TableMulticast}
		if ns == "" {
			tables = []string{overlay.HostTable(d.cfg.Instance), overlay.HostTable6(d.cfg.Instance), overlay.MembersTable(d.cfg.Instance), overlay.EncryptedTable(d.cfg.Instance),
				d.cfg.Instance + reserved.TableMesh, reserved.HostTable(d.cfg.Instance, reserved.TableBackends)}
		}
		err := d.do(ns, func() error {
			for _, t := range tables {
				ds, err := dropsOf(ns, t)
				if err != nil {
					return err
				}
				out = append(out, ds...)
			}
			return nil
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	slices.SortFunc(out, func(a, b overlay.Drop) int {
		return cmp.Or(strings.Compare(a.Netns, b.Netns), strings.Compare(a.Reason, b.Reason))
	})
	return out, nil
}

// dropsOf reads one table's counters; within do.
func dropsOf(ns, name string) ([]overlay.Drop, error) {
	families := []nftables.TableFamily{nftables.TableFamilyINet}
	switch name {
	case reserved.TableIngress:
		families = []nftables.TableFamily{nftables.TableFamilyIPv4, nftables.TableFamilyIPv6}
	case reserved.TableMulticast:
		families = []nftables.TableFamily{nftables.TableFamilyNetdev}
	}
	by := map[string]overlay.Drop{}
	for _, f := range families {
		t, err := nft.Read(f, name)
		if err != nil {
			return nil, err
		}
		if t != nil {
			countDrops(ns, t, by)
		}
	}
	return slices.Collect(maps.Values(by)), nil
}

// countDrops adds a table's counters to by.
func countDrops(ns string, t *nft.Table, by map[string]overlay.Drop) {
	for _, c := range t.Chains {
		for _, r := range c.Rules {
			why := r.Reason()
			if why == "" {
				continue
			}
			packets, bytes := r.Count()
			x := by[why]
			by[why] = overlay.Drop{Netns: ns, Reason: why, Packets: x.Packets + packets, Bytes: x.Bytes + bytes}
		}
	}
}
