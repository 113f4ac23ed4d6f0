package sim

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
)

// Copy returns a machine with a copy of this one's disk and images. It is off, and beyond the original's cuts.
//
// Two agents can't listen at one address. So if the copy has the original's, the original loses its network and its
// agent, and only its programs go on.
func (m *Machine) Copy(addr netip.Addr, log *slog.Logger) (*Machine, error) {
	c := &Machine{Name: m.Name, Addr: addr, Dir: filepath.Join(m.Dir, "copy"), Registry: m.Registry, Log: log, Switch: m.Switch, Gossip: m.Gossip}
	c.Seed, c.server = m.Seed, m.Server()
	c.WireGuard.Store(m.WireGuard.Load())
	c.assemble()
	m.images.mu.Lock()
	c.images.held = maps.Clone(m.images.held)
	m.images.mu.Unlock()
	if addr == m.Addr {
		if err := errors.Join(m.unplug(), m.StopAgent()); err != nil {
			return nil, err
		}
	} else if disks.of(m.DataDir()).state == "" { // the stall keeps the files consistent
		if err := m.HarmDisk(Stalled); err != nil {
			return nil, err
		}
		defer disks.set(m.DataDir(), Sound)
	}
	if len(m.cuts) > 0 && addr != m.Addr {
		if err := m.Drop(addr, 0); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(c.Dir, 0o755); err != nil {
		return nil, err
	}
	if out, err := exec.Command("cp", "-a", m.DataDir(), m.Root(), c.Dir).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("copy the disk of %s: %w: %s", m.Name, err, out)
	}
	return c, nil
}
