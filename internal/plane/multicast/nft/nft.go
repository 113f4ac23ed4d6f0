// Package nft carries package multicast in nftables. A network's namespace has:
//
//	table netdev shoal-multicast {
//	  map send { 239.1.1.1 : goto send-239.1.1.1 }   # and send-6, take-6
//	  map take { 239.1.1.1 : goto take-239.1.1.1 }
//	  chain from-shpTASK   { at the task's device: checks the source and the rate; ip daddr vmap @send }
//	  chain from-vx        { at the VXLAN device: ip saddr 10.0.1.0/24 ip daddr vmap @take }
//	  chain send-239.1.1.1 { for each node: ether daddr set NODE dup to vx; goto take-239.1.1.1 }
//	  chain take-239.1.1.1 { sets both MAC addresses; for each task: iif != shpTASK dup to shpTASK; drop }
//	}
//
// A copy for a node has that node's own MAC address, so the VXLAN device sends and encrypts it like any packet.
// With rules of services, a chain to-shpTASK makes a task's copy if its service's sets have the sender.
//
// A change rewrites only the chains that differ. So other tasks' rate limits and counters go on.
package nft

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"reflect"
	"time"

	"github.com/google/nftables"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/multicast"
)

const family = nftables.TableFamilyNetdev

// Kernel implements multicast.Kernel.
type Kernel struct {
	Notices *nl.Notices // nil: each call of Fault reads the table

	right map[string]reading // by namespace
}

// reading is a moment at which a table was as wanted.
type reading struct {
	want  multicast.Network
	stamp nl.Stamp
	due   time.Time // when it is read again without a notice
}

// Fault implements multicast.Kernel.
func (k *Kernel) Fault(want multicast.Network) (fault string, err error) {
	now := time.Now()
	stamp, noticed := k.Notices.At(want.Netns, reserved.TableMulticast)
	if r, ok := k.right[want.Netns]; ok && noticed && now.Before(r.due) && !stamp.Table(r.stamp) &&
		stamp.Since(r.stamp)&nl.Links == 0 && reflect.DeepEqual(want, r.want) {
		return "", nil
	}
	for netns, r := range k.right {
		if netns == want.Netns || now.After(r.due) {
			delete(k.right, netns)
		}
	}
	err = plan(want, func(c *change) error {
		fault = c.why
		return nil
	})
	if err == nil && fault == "" && noticed {
		if k.right == nil {
			k.right = map[string]reading{}
		}
		k.right[want.Netns] = reading{want, stamp, nl.NextSweep(now, len(want.Groups))}
	}
	return fault, err
}

// Set implements multicast.Kernel.
func (k *Kernel) Set(want multicast.Network) error {
	// A task's device can go between the reading and the transaction, and takes its chain with it.
	const tries = 3
	var err error
	for range tries {
		if err = plan(want, func(c *change) error { return c.Commit() }); err == nil {
			return nil
		}
	}
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%w: load the kernel's modules nft_dup_netdev and nft_limit", err)
	}
	return err
}

// plan calls fn within a network's namespace, with the change that its table needs. It does nothing without the
// namespace.
func plan(want multicast.Network, fn func(*change) error) error {
	entered := false
	err := nl.Do(want.Netns, func() error {
		entered = true
		links, err := net.Interfaces()
		if err != nil {
			return fmt.Errorf("list devices: %w", err)
		}
		devices := map[string]uint32{}
		for _, l := range links {
			devices[l.Name] = uint32(l.Index) //nolint:gosec // indices are positive
		}
		have, elems, err := read()
		if err != nil {
			return err
		}
		return fn(diff(tableOf(want, devices), have, elems))
	})
	if !entered && errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// read returns the table, or nil, and the elements of its sets.
func read() (*nft.Table, map[string][]nft.Elem, error) {
	have, err := nft.Read(family, reserved.TableMulticast)
	if have == nil || err != nil {
		return nil, nil, err
	}
	elems := map[string][]nft.Elem{}
	for name := range have.Sets {
		if elems[name], err = nft.Elems(family, reserved.TableMulticast, name); err != nil {
			return nil, nil, err
		}
	}
	return have, elems, nil
}
