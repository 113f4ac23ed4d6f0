package chaos

import (
	"context"
	"fmt"
)

// This file encrypts some networks from their start, and others later. It also turns encryption off again.

// pathPorts are the UDP ports of tasks' traffic between nodes, plain and encrypted.
const pathPorts = "{ 4789, 7947, 7948 }"

// startsPlain reports whether the cluster is created with --encrypt=false. Two of three seeds have the default.
func (o Options) startsPlain() bool { return o.Seed%3 == 0 }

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

// netDecrypt turns encryption off in the same way, first for the cluster. The mesh would refuse that.
func (w *world) netDecrypt(ctx context.Context) {
	if w.o.Mesh || !w.model.encrypts {
		w.netEncrypt(ctx)
		return
	}
	if w.model.encryptsAll {
		w.model.encryptsAll, w.model.encrypts = false, false
		w.shoal(ctx, "cluster", "update", "-d", "--encrypt=false")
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

// dropPath returns the rule that drops the tasks' traffic from one node to another, whatever its cipher is.
func dropPath(from, to string) string {
	rule := fmt.Sprintf("add rule bridge path forward iifname %s oifname %s ", from, to)
	return rule + "udp dport " + pathPorts + " drop; " + rule + "meta l4proto esp drop"
}
