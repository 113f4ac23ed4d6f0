// Package agent is the process that runs on every node. It joins what the
// managers want (control), what the nodes say of themselves (gossip) and what
// runs here (runtime) into one [spec.View]. Package dataplane composes that View
// and has its planes apply it.
//
//	assignment stream ─┐                      ┌► overlay ──┐
//	gossip snapshot ───┼─► dataplane ─► View ─┼► vip ──────┤
//	task runners ──────┘       │              ├► ingress ──┼► kernel
//	     ▲                     │              ├► policy ───┤
//	     │                     │              ├► fastpath ─┤
//	     │                     │              ├► sockets ──┘
//	     │                     │              └► dns zone
//	     └─── wired, drained ◄─┴── passes of the planes ──► gossip.Applied
//
// Who owns what:
//
//   - [Agent] owns the unix socket, the data directory's lock and at most one
//     member. It serves init, join and leave.
//   - A member is the node's life in one cluster. It creates the parts, connects
//     them, and starts and stops them. Stopping it ends all of its goroutines and
//     leaves tasks and kernel state as they are, which is what a restart of the
//     agent wants. Leaving also removes both.
//   - Each part is a package below internal, or the onnode of a feature. It has
//     its own state and lock, and parts.go lists it. None sees the member, the
//     Agent or the whole [Config].
//
// The agent imports interfaces and pure packages only. What touches the kernel
// is chosen in cmd/shoal and passed in with [Config].
package agent
