package tc

import (
	"errors"
	"fmt"
	"slices"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Sides of a device, as parents of filters.
const (
	ingress uint32 = netlink.HANDLE_MIN_INGRESS
	egress  uint32 = netlink.HANDLE_MIN_EGRESS
)

// device is one of Shoal's devices with its filters. Methods that change it must be called in its
// namespace.
type device struct {
	netlink.Link
	filters []netlink.Filter
}

// readFilters reads the filters of devices.
func readFilters(links []netlink.Link) ([]device, error) {
	qdiscs, err := nl.Dump(func() ([]netlink.Qdisc, error) { return netlink.QdiscList(nil) })
	if err != nil {
		return nil, fmt.Errorf("list queueing disciplines: %w", err)
	}
	has := map[int]bool{}
	for _, q := range qdiscs {
		if q.Type() == "clsact" {
			has[q.Attrs().LinkIndex] = true
		}
	}
	devs := make([]device, len(links))
	for i, l := range links {
		devs[i] = device{Link: l}
		if !has[l.Attrs().Index] {
			continue
		}
		for _, side := range []uint32{ingress, egress} {
			fs, err := nl.Dump(func() ([]netlink.Filter, error) { return netlink.FilterList(l, side) })
			if err != nil && !nl.Absent(err) {
				return nil, fmt.Errorf("device %s: list filters: %w", l.Attrs().Name, err)
			}
			devs[i].filters = append(devs[i].filters, fs...)
		}
	}
	return devs, nil
}

// inPlace reports whether a filter is where Shoal's belongs, so that it can be replaced in one step.
func inPlace(f netlink.Filter) bool {
	_, ok := f.(*netlink.BpfFilter)
	a := f.Attrs()
	return ok && a.Priority == reserved.FastPathPriority && a.Handle == 1 && a.Protocol == unix.ETH_P_ALL
}

// program returns the ID of the program of a name at a side, or 0.
func (d device) program(side uint32, name string) ebpf.ProgramID {
	for _, f := range d.filters {
		if b, ok := f.(*netlink.BpfFilter); ok && inPlace(f) && b.Parent == side && b.Name == name {
			return ebpf.ProgramID(b.Id)
		}
	}
	return 0
}

// has reports whether the device has a program of the name at these sides, and nothing else.
func (d device) has(name string, sides []uint32) bool {
	return len(d.filters) == len(sides) && !slices.ContainsFunc(sides, func(side uint32) bool { return d.program(side, name) == 0 })
}

// clear removes the filters at a side.
func (d *device) clear(side uint32) (err error) {
	d.filters = slices.DeleteFunc(slices.Clone(d.filters), func(f netlink.Filter) bool {
		if f.Attrs().Parent == side {
			err = errors.Join(err, d.remove(f))
		}
		return f.Attrs().Parent == side
	})
	return err
}

func (d device) remove(f netlink.Filter) error {
	if err := netlink.FilterDel(f); err != nil && !nl.Absent(err) {
		return fmt.Errorf("device %s: delete a filter: %w", d.Attrs().Name, err)
	}
	return nil
}

// set changes the device so that has is true. The qdisc stays when its filters go, because the
// device would drop packets while it is removed.
func (d device) set(name string, sides []uint32, program func(side uint32) (*ebpf.Program, error)) error {
	if d.has(name, sides) {
		return nil
	}
	a := d.Attrs()
	if err := netlink.QdiscAdd(nl.Clsact(d)); errors.Is(err, unix.ENODEV) {
		return nil // its task has just ended
	} else if err != nil && !nl.Exists(err) {
		return fmt.Errorf("device %s: add clsact: %w", a.Name, err)
	}
	var errs []error
	for _, f := range d.filters {
		if !inPlace(f) || !slices.Contains(sides, f.Attrs().Parent) {
			errs = append(errs, d.remove(f))
		}
	}
	for _, side := range sides {
		p, err := program(side)
		if err != nil {
			return err
		}
		err = netlink.FilterReplace(&netlink.BpfFilter{
			FilterAttrs: netlink.FilterAttrs{LinkIndex: a.Index, Parent: side, Handle: 1, Protocol: unix.ETH_P_ALL, Priority: reserved.FastPathPriority},
			Fd:          p.FD(), Name: name, DirectAction: true,
		})
		if err != nil && !errors.Is(err, unix.ENODEV) {
			errs = append(errs, fmt.Errorf("device %s: attach the eBPF program: %w", a.Name, err))
		}
	}
	return errors.Join(errs...)
}
