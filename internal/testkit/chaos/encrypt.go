package chaos

import (
	"context"
	"fmt"
)

// This file encrypts some networks from their start, and others later. It also turns encryption off again.

// encrypted returns the option of a new network, if it is to be encrypted. It leaves the seed's choices alone.
func (w *world) encrypted() []string {
	if w.model.next%3 == 1 {
		return []string{"--opt", "encrypted"}
	}
	return nil
}

// netEncrypt turns encryption on without waiting, so that faults meet its steps. It begins with the default
// network, which has the clients.
func (w *world) netEncrypt(ctx context.Context) {
	name := pick(w, w.model.usable())
	if !w.model.encrypts {
		name, w.model.encrypts = "default", true
	}
	w.shoal(ctx, "net", "update", "-d", "--opt", "encrypted", name)
}

// netDecrypt turns encryption off in the same way. The mesh would refuse that.
func (w *world) netDecrypt(ctx context.Context) {
	if w.o.Mesh || !w.model.encrypts {
		w.netEncrypt(ctx)
		return
	}
	name := pick(w, append(w.model.usable(), "default"))
	w.model.encrypts = name != "default"
	w.shoal(ctx, "net", "update", "-d", "--opt", "encrypted=false", name)
}

// checkEncrypted fails for a network that hasn't completed these steps.
func checkEncrypted(l lists) error {
	for _, n := range l.nets {
		if n.Encrypting != "" {
			return fmt.Errorf("network %s is still at the step %s of turning encryption on", n.Name, n.Encrypting)
		}
		if n.Decrypting != "" {
			return fmt.Errorf("network %s is still at the step %s of turning encryption off", n.Name, n.Decrypting)
		}
	}
	return nil
}
