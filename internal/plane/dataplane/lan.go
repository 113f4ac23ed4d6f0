package dataplane

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/plane/lan"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// lanPlane is the Plane of the networks on the LAN.
type lanPlane struct {
	*reconcile.Loop[lan.Want, lan.State]
	d *Dataplane
}

func (lanPlane) Name() string { return "lan" }

func (p lanPlane) want(v *spec.View, changed spec.Change) func() uint64 {
	if !changed.In(lan.Reads) {
		return p.Keep
	}
	w := lan.Desired(v)
	return func() uint64 { return p.Set(w) }
}

func (p lanPlane) run(ctx context.Context) {
	defer p.d.lan.Close()
	p.Run(ctx)
}

func (p lanPlane) concerned(c overlay.Change) bool {
	v := p.d.View()
	return c.Table == "" && v != nil && len(v.LANs) > 0 &&
		(c.Netns == "" || strings.HasPrefix(c.Netns, p.d.cfg.Instance+spec.TaskNetnsInfix))
}

// LANWaits lists the interfaces of this node's tasks that aren't on their LANs.
func (d *Dataplane) LANWaits() []lan.Wait {
	if d.lan == nil {
		return nil
	}
	return d.lan.Waits()
}

// offLAN returns why a task isn't on one of its LANs yet.
func (d *Dataplane) offLAN(task string) error {
	waits := d.LANWaits()
	if i := slices.IndexFunc(waits, func(w lan.Wait) bool { return w.Port.Task == task }); i >= 0 {
		return fmt.Errorf("network %s: %s", waits[i].Port.Network.Name, waits[i].Text)
	}
	return nil
}
