package kernel

import (
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/metrics"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

var (
	descNetworks = metrics.Desc("networks", "Networks that this node takes part in.")
	descServers  = metrics.Desc("vip_servers", "Virtual IPs as this node's kernel has them: open ones balance, others refuse.", "state")
	descBackends = metrics.Desc("vip_backends", "Backends of virtual IPs as this node's kernel has them.", "state")
	descFaults   = metrics.Desc("vip_faults", "Virtual IPs and networks whose state in the kernel is not as it should be.")
	descTakes    = metrics.Desc("vip_service_backends", "Backends of a service that take new connections, as this node's kernel has them.", "service", "network")
	descOverlay  = metrics.Desc("overlay_objects", "Objects of networks in this node's kernel, by kind.", "kind")
	descIngress  = metrics.Desc("ingress_objects", "Objects of published ports in this node's kernel, by kind.", "kind")
	descFailed   = metrics.Desc("reconcile_failed_objects", "Kernel objects whose last change failed.", "reconciler")
	descRemarks  = metrics.Desc("reconcile_remarks", "Things of others in the kernel that are in the way; 'shoal doctor' names them.")
)

// Collect sends what the reconcilers found when they last looked.
func (k *Reader) Collect(out metrics.Sink) {
	v := k.Data.View()
	if v != nil {
		out.Gauge(descNetworks, float64(len(v.Networks)))
	}
	if s := k.Data.VIP.Seen(); s != nil {
		collectVIPs(out, v, *s)
	}
	kinds := func(d *prometheus.Desc, each func(func(any))) {
		n := map[string]int{}
		each(func(o any) { n[strings.ToLower(reflect.TypeOf(o).Name())]++ }) // the types of a package: a closed list
		for kind, count := range n {
			out.Gauge(d, float64(count), kind)
		}
	}
	if s := k.Data.Overlay.Seen(); s != nil {
		kinds(descOverlay, func(fn func(any)) { s.Each(func(o overlay.Object) { fn(o) }) })
	}
	if s := k.Data.Ingress.Seen(); s != nil {
		kinds(descIngress, func(fn func(any)) { s.Each(func(o ingress.Object) { fn(o) }) })
	}
	for _, p := range k.Data.Planes() {
		out.Gauge(descFailed, float64(len(p.Failed())), p.Name())
	}
	out.Gauge(descRemarks, float64(len(k.Data.Overlay.Remarks())))
}

// collectVIPs tells of virtual servers; v names the services they are of.
func collectVIPs(out metrics.Sink, v *spec.View, s vip.State) {
	type on struct {
		network string
		vip     netip.Addr
	}
	names := map[on]string{}
	networks := map[string]string{}
	if v != nil {
		for _, n := range v.Networks {
			networks[n.ID] = n.Name
		}
		for _, svc := range v.AllServices().All() {
			for _, a := range svc.VIPs {
				for _, ip := range a.Addrs {
					names[on{a.Network, ip}] = svc.Spec.Name
				}
			}
		}
	}
	type key struct{ service, network string }
	open, refusing, active, draining, faults := 0, 0, 0, 0, 0
	by := map[key]int{}
	for _, n := range s.Networks {
		faults += int(metrics.Bool(n.Fault != ""))
		for _, srv := range n.Servers {
			if faults += int(metrics.Bool(srv.Fault != "")); srv.Open {
				open++
			} else {
				refusing++
			}
			takes := len(srv.Takes())
			active, draining = active+takes, draining+len(srv.Drains())
			// A service whose view has gone is on its way out of the kernel, too. One with
			// an address of each family has the same backends at both: the more is told.
			if name, ok := names[on{n.ID, srv.VIP}]; ok {
				k := key{name, networks[n.ID]}
				by[k] = max(by[k], takes)
			}
		}
	}
	out.Gauge(descServers, float64(open), "open")
	out.Gauge(descServers, float64(refusing), "refusing")
	out.Gauge(descBackends, float64(active), "active")
	out.Gauge(descBackends, float64(draining), "draining")
	out.Gauge(descFaults, float64(faults))
	keys := make([]key, 0, len(by))
	for k := range by {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b key) int {
		if c := strings.Compare(a.service, b.service); c != 0 {
			return c
		}
		return strings.Compare(a.network, b.network)
	})
	others := 0
	for i, k := range keys {
		if i < control.MaxServiceSeries {
			out.Gauge(descTakes, float64(by[k]), k.service, k.network)
		} else {
			others += by[k]
		}
	}
	if len(keys) > control.MaxServiceSeries {
		out.Gauge(descTakes, float64(others), control.OtherServices, "")
	}
}
