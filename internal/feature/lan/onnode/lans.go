// Package onnode tells the managers which devices of a node can be the parents of networks, and which addresses of its
// tasks other machines have. It also takes a task's name off a LAN that the task is cut off from.
package onnode

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/plane/lan"
	"github.com/shoalnet/shoal/spec"
)

const (
	lookEvery = time.Second
	// keepLost is how long a device without a link is still reported. By then its tasks have let go of their addresses.
	keepLost = lan.LinkPatience + time.Second
)

// Config is what a Watcher needs of the agent.
type Config struct {
	Kernel  lan.Kernel // nil: the node has no devices
	Waits   func() []lan.Wait
	Changed func() // is called when the endpoints have to be published, and a report is due
}

// Watcher follows a node's devices.
type Watcher struct {
	cfg Config

	mu      sync.Mutex
	known   bool
	devices []device
	addrs   []netip.Prefix
	faults  []lan.Wait
}

type device struct {
	spec.Device
	mtu  int
	seen time.Time
}

// New returns a Watcher that has looked once, so that the node's first report has its devices.
func New(cfg Config) *Watcher {
	w := &Watcher{cfg: cfg}
	w.look(time.Now())
	return w
}

// Run looks at the devices until ctx ends.
func (w *Watcher) Run(ctx context.Context) {
	for w.cfg.Kernel != nil && sleep.Beat(ctx, lookEvery) {
		if w.look(time.Now()) {
			w.cfg.Changed()
		}
	}
}

// look reads the devices, and reports whether they have changed.
func (w *Watcher) look(now time.Time) (changed bool) {
	if w.cfg.Kernel == nil {
		return false
	}
	h, err := w.cfg.Kernel.Host()
	if err != nil {
		return false // the plane reports that, if it matters
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	var next []device
	for _, d := range h.Devices {
		i := slices.IndexFunc(w.devices, func(was device) bool { return was.Name == d.Name })
		if d.Carrier {
			next = append(next, device{d.Spec(), d.MTU, now})
		} else if i >= 0 && now.Sub(w.devices[i].seen) <= keepLost {
			next = append(next, w.devices[i])
		}
	}
	next = next[:min(len(next), spec.MaxDevices)]
	changed = !slices.EqualFunc(next, w.devices, func(a, b device) bool { return a.Equal(b.Device) })
	addrs := h.Own[:min(len(h.Own), spec.MaxNodeAddrs)]
	changed = changed || !slices.Equal(addrs, w.addrs)
	w.known, w.devices, w.addrs = true, next, addrs
	return changed
}

// Passed takes the result of a pass of the plane.
func (w *Watcher) Passed() {
	faults := slices.DeleteFunc(w.cfg.Waits(), func(x lan.Wait) bool { return !x.Fault })
	w.mu.Lock()
	same := slices.EqualFunc(faults, w.faults, func(a, b lan.Wait) bool { return a.Port.Place == b.Port.Place && a.Text == b.Text })
	w.faults = faults
	w.mu.Unlock()
	if !same {
		w.cfg.Changed()
	}
}

// Report adds the devices, their addresses and the taken addresses to a report.
func (w *Watcher) Report(req *shoalv1.ReportRequest) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.known {
		return
	}
	req.Lan = &shoalv1.LANReport{}
	for _, p := range w.addrs {
		req.Lan.Addrs = append(req.Lan.Addrs, p.String())
	}
	for _, d := range w.devices {
		out := &shoalv1.LANReport_Device{Name: d.Name}
		for _, p := range d.Subnets {
			out.Subnets = append(out.Subnets, p.String())
		}
		req.Lan.Devices = append(req.Lan.Devices, out)
	}
	for _, f := range w.faults {
		for _, a := range f.Taken {
			req.Lan.Taken = append(req.Lan.Taken, &shoalv1.LANReport_Taken{Task: f.Port.Task, Addr: a.String()})
		}
	}
}

// Annotate drains the endpoints of tasks that aren't on their LANs.
func (w *Watcher) Annotate(endpoints []spec.Endpoint) []spec.Endpoint {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.faults {
		for i := range endpoints {
			if e := &endpoints[i]; e.Task == f.Port.Task && e.Network == f.Port.Network.ID && e.State != spec.EndpointStarting {
				e.State = spec.EndpointDraining
			}
		}
	}
	return endpoints
}

// Check names the tasks that aren't on their LANs, and the parent of each of the cluster's networks on this node.
func (w *Watcher) Check(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	r.Add("LAN", w.obstacles(ctx, n)...)
	var networks []spec.Network
	if c := n.Cluster(); c != nil {
		for _, wire := range c.Networks {
			if network, err := api.ToNetwork(wire); err == nil && network.OnLAN() {
				networks = append(networks, network)
			}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, f := range w.faults {
		r.Add("LAN", doctor.Error(fmt.Sprintf("task %s is not on network %s: %s", f.Port.TaskName, f.Port.Network.Name, f.Text), ""))
	}
	var devices []spec.Device
	for _, d := range w.devices {
		devices = append(devices, d.Device)
	}
	for _, network := range networks {
		finding := doctor.OK(fmt.Sprintf("this node gets no tasks of network %s: it lacks %s", network.Name, network.ParentText(n.Self.NodeID)))
		if parent, ok := network.Parent(n.Self.NodeID, devices); ok {
			finding = w.onParent(network, parent)
		}
		r.Add("parents", finding)
	}
}

// onParent names a network's parent, and warns if the kernel would reject the network's MTU there. The caller holds w.mu.
func (w *Watcher) onParent(network spec.Network, parent string) doctor.Finding {
	trunk, _, _ := spec.SplitVLAN(parent)
	for _, d := range w.devices {
		if (d.Name == parent || d.Name == trunk) && d.mtu < network.MTU {
			return doctor.Warn(fmt.Sprintf("tasks of network %s can't start on this node: the network's MTU is %d, but device %s has only %d",
				network.Name, network.MTU, d.Name, d.mtu), "raise the device's MTU, or create the network again without an MTU")
		}
	}
	return doctor.OK(fmt.Sprintf("network %s is on device %s", network.Name, parent))
}
