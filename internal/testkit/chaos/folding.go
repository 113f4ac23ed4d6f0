package chaos

import (
	"context"
	"errors"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// cutFolding starts a stream, and then removes the programs from the WireGuard devices at one of its ends.
func (w *world) cutFolding(ctx context.Context) (*fault, error) {
	if !w.o.Mesh && !w.model.encrypts {
		return nil, errors.New("the clients' network isn't encrypted")
	}
	s, err := w.startStream(ctx)
	if err != nil {
		return nil, err
	}
	node := w.labNode(pick(w, []string{s.from, s.to}))
	removed := false
	for _, dev := range []string{reserved.DevMesh, reserved.DevWireGuard + "0", reserved.DevWireGuard + "1", reserved.DevESP} {
		err := inNetns(ctx, node.Netns, "tc", "qdisc", "del", "dev", dev, "clsact") // a node has only some of them
		removed = removed || err == nil
	}
	if !removed {
		return nil, errors.Join(errors.New(node.Name+" has no program on a WireGuard device"), s.end())
	}
	w.say("  fault: a stream from %s to %s loses its folding at %s", s.from, s.to, node.Name)
	w.watchStream(ctx, s)
	return &fault{heal: func(context.Context) error { return s.end() }}, nil
}
