package nodeapi

import (
	"context"
	"fmt"

	"github.com/shoalnet/shoal/internal/feature/volumes/onnode/backup"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// otherWriters names the tasks of other nodes that may write to a volume on shared storage, like "db.1.x on node2". It
// fails if no manager answers.
func (a *Server) otherWriters(ctx context.Context, name string) (tasks []string, _ error) {
	copies, _, err := a.cfg.Mover.Ask(ctx, []string{name}, false)
	for _, c := range copies {
		if c.GetNodeName() == a.nodeName() {
			continue
		}
		for _, task := range c.GetWriting() {
			tasks = append(tasks, task+" on "+c.GetNodeName())
		}
	}
	return tasks, err
}

// importBlockers is volumeBlockers for an import. It also fails while another node writes to the same files. Without a
// manager that is unknown, and a restore has to remain possible.
func (a *Server) importBlockers(s *volume.Store, name string) func(context.Context) ([]string, error) {
	own := a.volumeBlockers(name, true)
	v, err := s.Get(name)
	if err != nil || !backup.IsShared(v) {
		return own
	}
	return func(ctx context.Context) ([]string, error) {
		if others, _ := a.otherWriters(ctx, name); len(others) > 0 {
			return nil, fmt.Errorf("volume %s is on shared storage, and %w by task %s: first stop that task or its service; "+
				"if its node is off for good, remove the node", name, volume.ErrInUse, spec.Few(others))
		}
		return own(ctx)
	}
}
