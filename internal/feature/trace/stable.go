package trace

import (
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
)

// vacant explains a path that fails at a stable address whose slot has no task on a node.
func (c Cluster) vacant(p *Path, addr string) {
	if e, _ := c.find(addr); p.Reaches || e.task != nil {
		return
	}
	for _, s := range c.Services {
		i := slices.IndexFunc(s.SlotAddrs, func(k *shoalv1.SlotAddrs) bool { return slices.Contains(k.Addrs, addr) })
		if i < 0 {
			continue
		}
		owner := s.GetSpec().GetName()
		p.Hint = fmt.Sprintf("see 'shoal svc ps %s'", owner)
		if slot := s.SlotAddrs[i].Slot; slot != 0 {
			owner = fmt.Sprint(owner, ".", slot)
		}
		p.Verdict += fmt.Sprintf(": %s is the stable address of %s, which has no running task", addr, owner)
		p.Cause = cause.New(cause.NoReplica)
	}
}
