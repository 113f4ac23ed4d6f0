package onnode

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/plane/lan"
)

// obstacles reports what keeps clients from the node's tasks. One task stands for its network, so the LAN gets few questions.
func (w *Watcher) obstacles(ctx context.Context, n *doctor.Node) []doctor.Finding {
	examiner, ok := w.cfg.Kernel.(lan.Examiner)
	if !ok {
		return nil
	}
	v := n.View()
	if v == nil {
		return nil
	}
	ports, waits, seen := lan.Desired(v).Ports, w.cfg.Waits(), map[string]bool{}
	found := make([][]doctor.Finding, len(ports))
	var wg sync.WaitGroup
	for i, p := range ports {
		if !seen[p.Network.ID] && !slices.ContainsFunc(waits, func(x lan.Wait) bool { return x.Port.Place == p.Place }) {
			seen[p.Network.ID] = true
			wg.Go(func() { found[i] = examine(ctx, examiner, p) })
		}
	}
	wg.Wait()
	return slices.Concat(found...)
}

func examine(ctx context.Context, e lan.Examiner, p lan.Port) (out []doctor.Finding) {
	subject := fmt.Sprintf("task %s on network %s", p.TaskName, p.Network.Name)
	obstacles, err := e.Examine(ctx, p.Netns, p.Addrs[0])
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // the task may just have ended
		out = append(out, doctor.Warn(fmt.Sprintf("can't check %s: %s", subject, err), "run 'shoal doctor' again"))
	}
	for _, o := range obstacles {
		out = append(out, doctor.Warn(subject+": "+o.Text, o.Hint))
	}
	return out
}
