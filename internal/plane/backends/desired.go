package backends

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// StandIn is a stand-in address as the host sees it. Networks may have the same subnet, so it has the egress link.
type StandIn struct {
	Device string
	Addr   netip.Addr
	Port   uint16 // 0: all
}

// Servers has the server of each stand-in address.
type Servers map[StandIn]netip.AddrPort

// State is the host's table, desired or observed.
type State struct {
	Table
	Complete bool                  // desired only: what isn't in Servers may be removed
	Unwanted map[StandIn]time.Time // observed only: since when a translation is no longer desired
}

// Desired returns the translations of all servers on a View's networks, whatever their health.
func Desired(v *spec.View) State {
	out := State{Complete: v.Complete, Table: Table{Servers: Servers{}}}
	for _, s := range v.AllServices().With(spec.Backed) {
		if !Connects(s, v.Self) {
			continue
		}
		for _, server := range s.Outside.Servers {
			ports := server.Ports()
			for _, on := range StandIns(v, server) {
				for _, port := range ports {
					key := StandIn{Device: reserved.Device(reserved.DevEgress, on.Network), Addr: on.Addr}
					if len(ports) > 1 {
						key.Port = port
					}
					out.Servers[key] = netip.AddrPortFrom(server.Addr, port)
				}
			}
		}
	}
	return out
}

// Connects reports whether a node connects to a service's servers itself.
func Connects(s *spec.Service, node string) bool {
	return len(s.Spec.BackendConstraints) == 0 || slices.Contains(s.Outside.AllNodes(), node)
}

// CheckOf returns where a server of a service is checked, and the time between two checks. That is 0 if there are none.
func CheckOf(s *spec.ServiceSpec, server spec.OutsideServer) (at netip.AddrPort, every time.Duration) {
	check, _ := spec.ParseBackendCheck(s.BackendCheck) // the managers have checked it
	if at = netip.AddrPortFrom(server.Addr, cmp.Or(check.Port, server.Port)); check.None {
		return at, 0
	}
	return at, cmp.Or(check.Interval, Interval)
}

// StandIns returns the stand-ins of a server that are valid on a View's networks.
func StandIns(v *spec.View, server spec.OutsideServer) (out []spec.StandIn) {
	if spec.CheckBackendAddr(server.Addr) != nil {
		return nil
	}
	for _, on := range server.StandIns {
		if n, ok := v.Network(on.Network); ok && !n.Internal && n.Contains(on.Addr) && on.Addr.Is4() == server.Addr.Is4() {
			out = append(out, on)
		}
	}
	return out
}

// TableName returns the name of an agent's table in the host's namespace.
func TableName(instance string) string {
	return reserved.HostTable(instance, reserved.TableBackends)
}
