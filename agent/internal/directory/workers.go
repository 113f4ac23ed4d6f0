package directory

import "github.com/shoalnet/shoal/spec"

// LivingWorkers returns the IDs of the other workers that gossip hears.
func (d *Directory) LivingWorkers() (ids []string) {
	g := d.g.Load()
	if g == nil {
		return nil
	}
	for _, p := range g.Snapshot().Members {
		if p.Role != spec.RoleManager && p.Liveness == spec.PeerAlive && p.Peer.ID != d.cfg.Node {
			ids = append(ids, p.Peer.ID)
		}
	}
	return ids
}
