// Package nft carries package policy in nftables, with one table in each network's namespace:
//
//	table inet shoal-policy {
//	  set tasks     { type ipv4_addr           ; elements = { 10.0.1.2, 10.0.1.5, 10.0.1.6 } }
//	  set svc-WEB   { type ipv4_addr           ; elements = { 10.0.1.5 } }
//	  map to        { type ipv4_addr : verdict ; elements = { 10.0.1.2 : jump to-DB, 10.0.1.6 : jump to-DB } }
//	  chain to-DB   { ip saddr @svc-WEB tcp dport 5432 return
//	                  goto unlisted }
//	  chain policy  { type filter hook prerouting priority -90;
//	    ip saddr vmap @from
//	    ip daddr vmap @to }
//	  chain unlisted { ct state established ct direction reply accept
//	                   goto refuse }
//	  chain refuse   { reject }
//	}
//
// WEB and DB are the IDs of services. A change of a service writes its chains, and a change of a
// task only elements.
package nft

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/policy"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Config of a Dataplane. The zero value is ready.
type Config struct {
	// Notices tell what changed since it was read. nil: everything is read in every Observe.
	Notices *nl.Notices
}

// Dataplane implements policy.Dataplane. It holds no sockets. Its methods may be called from one
// goroutine at a time.
type Dataplane struct {
	cfg  Config
	read map[string]*reading // by namespace
}

var _ policy.Dataplane = (*Dataplane)(nil)

// New makes a Dataplane.
func New(cfg Config) *Dataplane {
	return &Dataplane{cfg: cfg, read: map[string]*reading{}}
}

// Observe implements policy.Dataplane.
func (d *Dataplane) Observe(ctx context.Context, want policy.State) (policy.State, error) {
	var out policy.State
	now, known := time.Now(), map[string]bool{}
	for _, w := range want.Networks {
		if err := ctx.Err(); err != nil {
			return out, err
		}
		known[w.Netns] = true
		have, err := d.observe(w, now)
		if errors.Is(err, fs.ErrNotExist) {
			have = bare(w)
			have.Absent = true
		} else if err != nil {
			return out, fmt.Errorf("network %s: read its policy: %w", w.Name, err)
		}
		out.Networks = append(out.Networks, have)
	}
	maps.DeleteFunc(d.read, func(ns string, _ *reading) bool { return !known[ns] })
	return out, nil
}

// Apply implements policy.Dataplane.
func (d *Dataplane) Apply(ctx context.Context, op reconcile.Op) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	o, ok := op.(policy.Op)
	if !ok {
		return fmt.Errorf("%s: unknown operation %T", op.Object(), op)
	}
	err := nl.Do(o.Network.Netns, func() error {
		switch o.Verb {
		case policy.Delete:
			return nft.DelTable(family, policy.Table)
		case policy.Put:
			return d.put(o.Network)
		}
		t := nft.Begin(family, policy.Table)
		if change(t, o); t.Commit() == nil {
			return nil
		}
		return d.put(o.Network) // the table has only half of a list, or something else refers to one
	})
	switch {
	case !errors.Is(err, fs.ErrNotExist):
		return err
	case o.Verb == policy.Delete:
		return nil
	}
	return fmt.Errorf("network %s: %w (%w)", o.Network.Name, policy.ErrNoNamespace, err)
}

// put makes the table anew, in one transaction: packets meet all of the old one or all of the
// new.
func (d *Dataplane) put(n policy.Network) error {
	t := nft.Begin(family, policy.Table)
	t.AddTable()
	t.DelTable()
	rs := ruleset(n)
	rs.AddTo(t, func() { change(t, policy.Between(n, policy.Network{})) })
	return t.Commit()
}

// change adds a Change to a transaction. What others refer to comes first, and goes last.
func change(t *nft.Tx, o policy.Op) {
	add, del := map[string][]nftables.SetElement{}, map[string][]nftables.SetElement{}
	for _, e := range o.Add {
		if e.Addr.IsValid() {
			elems(add, e)
			continue
		}
		for _, v6 := range familiesOf(o.Network) {
			t.AddSet(serviceSet(e.ID, v6))
		}
	}
	for _, e := range o.Del {
		elems(del, e)
	}
	for _, l := range o.Lists {
		t.AddChain(nft.Chain{Name: chainOf(l)})
		t.FlushChain(chainOf(l))
		for _, r := range list(o.Network, l) {
			t.AddRule(chainOf(l), r)
		}
	}
	for set, es := range del {
		t.DelElems(set, es...)
	}
	for set, es := range add {
		t.AddElems(set, es...)
	}
	for _, l := range o.DelLists {
		t.FlushChain(chainOf(l))
		t.DelChain(chainOf(l))
	}
	for _, e := range o.Del {
		for _, v6 := range familiesOf(o.Network) {
			if !e.Addr.IsValid() {
				t.DelSet(serviceSet(e.ID, v6).Name)
			}
		}
	}
}

// elems adds an entry's elements, by set.
func elems(to map[string][]nftables.SetElement, e policy.Entry) {
	if !e.Addr.IsValid() {
		return
	}
	v6, key := e.Addr.Is6(), e.Addr.AsSlice()
	put := func(set string, x nftables.SetElement) { to[name(set, v6)] = append(to[name(set, v6)], x) }
	jump := nftables.SetElement{Key: key, VerdictData: &expr.Verdict{Kind: expr.VerdictJump, Chain: chainOf(e.List)}}
	switch {
	case e.Way == policy.To:
		put(mapTo, jump)
	case e.Way == policy.From:
		put(mapFrom, jump)
	case e.ID != "":
		put(setService+e.ID, nft.Key(key))
	default:
		put(setTasks, nft.Key(key))
	}
}
