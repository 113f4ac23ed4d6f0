package sim

import (
	"context"
	"net"
	"net/netip"
	"slices"
)

// Resolve asks the name server of a run for the IPv4 addresses of a name.
func (r Run) Resolve(ctx context.Context, name string) ([]netip.Addr, error) {
	resolver := net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("udp", r.NameServer)
	}}
	addrs, err := resolver.LookupNetIP(ctx, "ip4", name+".")
	for i, a := range addrs {
		addrs[i] = a.Unmap()
	}
	return addrs, err
}

// Ask returns the IDs of the tasks at which a task's connections to a name would arrive. It follows the task's name
// server, the virtual IPs and the addresses in the kernels, and the cuts. If several tasks have one address, it takes
// the newest.
func (m *Machine) Ask(ctx context.Context, task, name string, all []*Machine) (tasks []string) {
	runs := m.Runs()
	i := slices.IndexFunc(runs, func(r Run) bool { return r.ID == task && r.Ended.IsZero() })
	if i < 0 {
		return nil
	}
	addrs, _ := runs[i].Resolve(ctx, name) // a name that doesn't resolve leads to no task
	backends, _ := m.Backends(ctx)
	for _, vip := range slices.Clone(addrs) {
		addrs = append(addrs, backends[vip]...)
	}
	owners := map[netip.Addr]Run{}
	for _, o := range all {
		if !m.reaches(o) || !o.reaches(m) {
			continue
		}
		has := o.node.TaskAddrs()
		for _, r := range o.Runs() {
			for _, a := range has[r.ID] {
				if r.Ended.IsZero() && r.Started.After(owners[a].Started) {
					owners[a] = r
				}
			}
		}
	}
	for _, a := range addrs {
		if r, found := owners[a]; found {
			tasks = append(tasks, r.ID)
		}
	}
	return tasks
}

// reaches reports whether the packets of the machine's tasks arrive at another machine.
func (m *Machine) reaches(to *Machine) bool {
	return m.plugged && to.plugged && !slices.Contains(m.cuts, cut{to: to.Addr})
}
