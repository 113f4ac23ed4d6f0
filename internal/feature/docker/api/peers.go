package api

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"

	"github.com/moby/moby/api/types/network"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/spec"
)

// addPeers adds to an overlay the nodes that run tasks on it, and with verbose its services and tasks. Only managers know
// these. It adds nothing if they don't answer, because the network is worth showing without them.
func (e engine) addPeers(ctx context.Context, d *network.Inspect, verbose bool) {
	if d.Driver != spec.DriverOverlay || !isManager(e.info) || e.readOnly {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	tasks, _ := e.Tasks(ctx, &shoalv1.ListTasksRequest{})
	tasks = slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool {
		return !docker.HasContainer(t) || client.Ended(t) || !addrOn(t, d.ID).IsValid()
	})
	if len(tasks) == 0 {
		return
	}
	nodes, _, _ := e.Nodes(ctx)
	hosts := map[string]string{}
	for _, t := range tasks {
		hosts[t.GetNode()] = ""
	}
	for _, n := range nodes {
		_, used := hosts[n.GetId()]
		if addr, err := netip.ParseAddr(n.GetAddr()); used && err == nil {
			hosts[n.GetId()], d.Peers = n.GetAddr(), append(d.Peers, network.PeerInfo{Name: n.GetId(), IP: addr})
		}
	}
	if !verbose {
		return
	}
	if services, err := e.Services(ctx); err == nil {
		d.Services = servicesOn(d.ID, services, tasks, hosts)
	}
}

// servicesOn groups a network's tasks by the names of their services. As in Docker, single containers have the name "".
// hosts has the address of each node.
func servicesOn(id string, services []*shoalv1.Service, tasks []*shoalv1.Task, hosts map[string]string) map[string]network.ServiceInfo {
	byID := map[string]*shoalv1.Service{}
	for _, v := range services {
		byID[v.GetId()] = v
	}
	out := map[string]network.ServiceInfo{}
	for _, t := range tasks {
		of := byID[t.GetService()]
		info, known := out[of.GetSpec().GetName()]
		if !known {
			info = serviceInfo(id, of)
		}
		info.Tasks = append(info.Tasks, network.Task{
			Name: t.GetName(), EndpointID: t.GetId(), EndpointIP: addrOn(t, id), Info: map[string]string{"Host IP": hosts[t.GetNode()]},
		})
		out[of.GetSpec().GetName()] = info
	}
	return out
}

// serviceInfo returns a service on a network, without its tasks. v is nil for single containers.
func serviceInfo(id string, v *shoalv1.Service) network.ServiceInfo {
	out := network.ServiceInfo{Ports: []string{}}
	for _, vip := range v.GetVips() {
		if vip.GetNetwork() == id {
			out.VIP = firstAddr(vip.GetAddrs())
		}
	}
	for _, p := range v.GetPorts() {
		if cmp.Or(p.GetMode(), spec.PortIngress) == spec.PortIngress {
			out.Ports = append(out.Ports, fmt.Sprintf("Target: %d, Publish: %d", p.GetTarget(), p.GetPublished()))
		}
	}
	return out
}

// addrOn returns a task's first address on a network; zero if it isn't on it.
func addrOn(t *shoalv1.Task, id string) netip.Addr {
	for _, a := range t.GetAttachments() {
		if a.GetNetwork() == id {
			return firstAddr(a.GetAddrs())
		}
	}
	return netip.Addr{}
}

func firstAddr(texts []string) (addr netip.Addr) {
	if len(texts) > 0 {
		addr, _ = netip.ParseAddr(texts[0]) // the managers have written it
	}
	return addr
}
