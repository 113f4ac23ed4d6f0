package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// hostname of a task: what was asked for, else its name in letters that a host
// name may have. A task's name is unique, so its host name is, too.
func hostname(t spec.Task) string {
	if t.Spec.Hostname != "" {
		return t.Spec.Hostname
	}
	if t.Docker != "" { // Docker's programs find their own container by it
		return t.ID
	}
	h := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || r == '-' {
			return r
		}
		return '-'
	}, t.Name)
	if len(h) > 63 {
		// The end of a replica's name is what makes it unique.
		h = strings.TrimLeft(h[len(h)-63:], "-")
	}
	return h
}

// resolvConf points the task at its name server. ndots:0, as Docker has it,
// asks for a name as it is before any search domain. Search domains are the
// node's unless the task has its own.
func resolvConf(t spec.TaskSpec, search []string) []byte {
	search = searchDomains(t, search)
	options := slices.Clone(t.DNSOptions)
	if !slices.ContainsFunc(options, func(o string) bool { return strings.HasPrefix(o, "ndots:") }) {
		options = append(options, "ndots:0")
	}
	var b strings.Builder
	b.WriteString("# made by shoal: names of the task's networks, then the node's own resolvers\n")
	if len(search) > 0 {
		b.WriteString("search " + strings.Join(search, " ") + "\n")
	}
	b.WriteString("nameserver 127.0.0.11\noptions " + strings.Join(options, " ") + "\n")
	return []byte(b.String())
}

// hosts names the task itself, as Docker's /etc/hosts does, then its node and
// what the user added.
func hosts(t spec.Task, node netip.Addr) []byte {
	var b strings.Builder
	b.WriteString("127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n")
	if node.IsValid() {
		fmt.Fprintf(&b, "%s\t%s\n", node, spec.HostName)
	}
	b.WriteString(extraHostLines(t.Spec, node))
	for _, a := range withoutIPv6(t.Spec, t.Attachments) {
		for _, ip := range a.Addrs {
			fmt.Fprintf(&b, "%s\t%s\n", ip, hostname(t))
		}
	}
	return []byte(b.String())
}

// extraHostLines returns the lines of a hosts file for a task's extra hosts.
func extraHostLines(t spec.TaskSpec, node netip.Addr) string {
	var b strings.Builder
	for _, h := range t.ExtraHosts {
		name, addr, err := spec.ParseExtraHost(h)
		if err != nil {
			continue // validated when the task was made
		}
		if !addr.IsValid() {
			addr = node
		}
		if !addr.IsValid() {
			continue
		}
		fmt.Fprintf(&b, "%s\t%s\n", addr, name)
	}
	return b.String()
}

// readdress updates the hosts file of a task that is about to start. On a LAN the managers replace an address that
// another machine has.
func (r *runner) readdress(ctx context.Context, created spec.Task) {
	addrs := func(as []spec.Attachment) (out []netip.Addr) {
		for _, a := range withoutIPv6(created.Spec, as) {
			out = append(out, a.Addrs...)
		}
		return out
	}
	r.mu.Lock()
	now := addrs(r.task.Attachments)
	r.mu.Unlock()
	if !slices.Equal(now, addrs(created.Attachments)) {
		r.checkpoint()
		if err := r.rt.SetHosts(ctx, r.id, hostname(created), now); err != nil {
			r.log.Error("can't update a task's /etc/hosts", "task", created.Name, "error", err)
		}
	}
}

// renameNode updates the names of the node in a task's hosts file, which an earlier agent may have written.
func (r *runner) renameNode(ctx context.Context, t spec.Task) error {
	var errs []error
	node := r.cfg.HostAddr
	addrs := map[string][]netip.Addr{spec.HostName: {node}}
	for _, h := range t.Spec.ExtraHosts {
		if name, addr, err := spec.ParseExtraHost(h); err == nil && name != hostname(t) && !addr.IsLoopback() {
			addrs[name] = append(addrs[name], cmp.Or(addr, node))
		}
	}
	maps.DeleteFunc(addrs, func(_ string, of []netip.Addr) bool { return !slices.Contains(of, node) })
	for _, id := range append([]string{r.id}, r.sharers()...) {
		for name, of := range addrs {
			if err := r.rt.SetHosts(ctx, id, name, of); err != nil && !errors.Is(err, runtime.ErrNotFound) {
				errs = append(errs, fmt.Errorf("task %s: %w", id, err))
			}
		}
	}
	return errors.Join(errs...)
}

// hostsRetry is the wait before a hosts file is written again after a failure.
const hostsRetry = time.Second

// writeHosts gives a running task's name these addresses, in its hosts file and those of the tasks that share its network.
// After a failure, watch calls it again.
func (r *runner) writeHosts(ctx context.Context, t spec.Task, addrs []netip.Addr) {
	name := hostname(t)
	if r.named != nil && r.named.name == name && slices.Equal(r.named.addrs, addrs) {
		return
	}
	var errs []error
	if r.named == nil && r.cfg.HostMoved {
		errs = append(errs, r.renameNode(ctx, t))
	}
	for _, id := range append([]string{r.id}, r.sharers()...) {
		if err := r.rt.SetHosts(ctx, id, name, addrs); err != nil && (id == r.id || !errors.Is(err, runtime.ErrNotFound)) {
			errs = append(errs, fmt.Errorf("task %s: %w", id, err))
		}
	}
	err := errors.Join(errs...)
	if err == nil {
		r.named, r.hostsFailed = &hostsLine{name, addrs}, false
		return
	}
	if !r.hostsFailed {
		r.log.Error("can't update a task's /etc/hosts; retrying", "task", t.Name, "error", err)
	}
	r.named, r.hostsFailed = nil, true
}

// hostsDue returns a channel that tells when to write the hosts file again. It is nil if the last write succeeded.
func (r *runner) hostsDue() <-chan time.Time {
	if !r.hostsFailed {
		return nil
	}
	return time.After(hostsRetry)
}
