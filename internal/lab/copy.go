package lab

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// BootCopy boots a second machine from a copy of a node's disk, as a hypervisor does with a machine that it takes for dead.
// The original runs on. With a zero addr, the copy has the original's IP and MAC addresses: cut the original off first.
//
// The copy of node2 has the name node2c in the lab's methods, and its agent calls itself node2. It isn't among
// [Lab.Nodes], and the original's partitions and cuts don't apply to it.
func (l *Lab) BootCopy(ctx context.Context, node string, addr netip.Addr) (Node, error) {
	n, err := l.find(node)
	if err != nil {
		return Node{}, err
	}
	if under := l.linksOf(n)[0]; addr.IsValid() && !under.Contains(addr) {
		return Node{}, fmt.Errorf("%s is not in %s, the network of %s", addr, under.Prefix, node)
	}
	dir := n.Dir + "c"
	c := &Node{Name: n.Name + "c", CopyOf: n.hostname(), Netns: n.Netns + "c", Addr: n.Addr, Addr6: n.Addr6, Site: n.Site, Dir: dir,
		Socket: filepath.Join(dir, "shoal.sock")}
	if addr.IsValid() {
		c.Addr = addr
	}
	if err := l.change(func() error {
		if _, err := l.find(c.Name); err == nil {
			return fmt.Errorf("%s has a copy already: remove %s first", node, c.Name)
		}
		l.Copies = append(l.Copies, c)
		return nil
	}); err != nil {
		return Node{}, err
	}
	if err := l.makeCopy(ctx, n, c); err != nil {
		return Node{}, errors.Join(fmt.Errorf("copy %s: %w", node, err), l.RemoveCopy(context.WithoutCancel(ctx), c.Name))
	}
	return *c, nil
}

func (l *Lab) makeCopy(ctx context.Context, n, c *Node) error {
	if err := copyData(ctx, n, c); err != nil {
		return err
	}
	if err := l.mountDisk(ctx, c); err != nil {
		return err
	}
	if err := nl.Create(c.Netns); err != nil {
		return err
	}
	if err := vethPair(c.Netns, card, l.switchOf(c), c.Name); err != nil {
		return err
	}
	if c.Addr == n.Addr {
		if err := copyMAC(n, c); err != nil {
			return err
		}
	}
	if err := l.plugNode(c); err != nil {
		return err
	}
	return l.Start(ctx, c.Name)
}

// copyData pauses the agent, so that its files are those of one moment.
func copyData(ctx context.Context, from, to *Node) error {
	if err := os.MkdirAll(to.Dir, 0o755); err != nil {
		return err
	}
	if from.Running() {
		if err := syscall.Kill(from.PID, syscall.SIGSTOP); err != nil {
			return err
		}
		defer func() { _ = syscall.Kill(from.PID, syscall.SIGCONT) }()
	}
	if out, err := exec.CommandContext(ctx, "cp", "-ax", from.DataDir(), to.DataDir()).CombinedOutput(); err != nil {
		return fmt.Errorf("cp: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return renameInTasks(from, to)
}

// renameInTasks gives the copied records of tasks the copy's names for namespaces, control groups and directories. The
// nodes of a lab share these lists, so the copy would otherwise remove what belongs to the original's tasks.
func renameInTasks(from, to *Node) error {
	names := strings.NewReplacer(from.Netns+"-", to.Netns+"-", from.Netns+"/", to.Netns+"/", from.Dir+"/", to.Dir+"/")
	records, err := filepath.Glob(filepath.Join(to.DataDir(), "tasks", "*", "task.json"))
	for _, file := range records {
		text, unread := os.ReadFile(file)
		if unread == nil {
			err = errors.Join(err, os.WriteFile(file, []byte(names.Replace(string(text))), 0o600))
		}
	}
	return err
}

func copyMAC(from, to *Node) error {
	var original netlink.Link
	if err := nl.Do(from.Netns, func() (err error) {
		original, err = netlink.LinkByName(card)
		return err
	}); err != nil {
		return err
	}
	return nl.Do(to.Netns, func() error {
		eth, err := netlink.LinkByName(card)
		if err != nil {
			return err
		}
		return netlink.LinkSetHardwareAddr(eth, original.Attrs().HardwareAddr)
	})
}

// RemoveCopy cuts the power of a machine that [Lab.BootCopy] made, and deletes it.
func (l *Lab) RemoveCopy(ctx context.Context, name string) error {
	c, err := l.find(name)
	if err != nil {
		return err
	}
	if c.CopyOf == "" {
		return fmt.Errorf("%s is not a copy", name)
	}
	// The cable first, so that the copy says no goodbye. A copy that is half made has none.
	_ = nl.Do(l.switchOf(c), func() error { return netlink.LinkDel(&netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: c.Name}}) })
	if err := errors.Join(l.loseMemory(ctx, []*Node{c}), unmountBelow(c.Dir), nl.Remove(c.Netns), os.RemoveAll(c.Dir)); err != nil {
		return err
	}
	return l.change(func() error {
		l.Copies = slices.DeleteFunc(l.Copies, func(o *Node) bool { return o.Name == name })
		return nil
	})
}

// KeepCopy cuts the power of a copy and of its original. The original then boots with the copy's disk, and the copy is deleted.
func (l *Lab) KeepCopy(ctx context.Context, name string) error {
	c, err := l.find(name)
	if err != nil {
		return err
	}
	n, err := l.find(c.CopyOf)
	if err != nil {
		return fmt.Errorf("%s is not a copy", name)
	}
	if err := l.PowerCut(ctx, n.Name, c.Name); err != nil {
		return err
	}
	if err := errors.Join(unmountBelow(n.Dir), os.RemoveAll(n.DataDir()), copyData(ctx, c, n), l.mountDisk(ctx, n)); err != nil {
		return fmt.Errorf("%s: take the disk of %s: %w", n.Name, name, err)
	}
	if err := l.RemoveCopy(ctx, name); err != nil {
		return err
	}
	return l.Start(ctx, n.Name)
}

// takeCopies updates the list of copies from the stored one. Callers hold pointers to the copies, so these stay.
func (l *Lab) takeCopies(stored []*Node) {
	for i, s := range stored {
		if c, err := l.find(s.Name); err == nil {
			c.PID, c.Addr = s.PID, s.Addr
			stored[i] = c
		}
	}
	l.Copies = stored
}

// hostname returns what the node's agent calls itself.
func (n *Node) hostname() string {
	if n.CopyOf != "" {
		return n.CopyOf
	}
	return n.Name
}
