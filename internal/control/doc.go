// Package control is the managers' side: it replicates the state of package
// internal/state with hashicorp/raft, serves the Control service, decides on the
// leader what internal/state's Plan proposes, and carries calls from any node to
// the leader.
//
//	caller ─► Forwarder ─(TLS, see package peer)─► Forwarder of the leader ─► Manager
//	                                                                  │ propose
//	          agents ◄── Assignments, Report ──► leader loops ◄─ FSM ◄┴─ raft
//
// One TCP listener per node carries raft and the API, told apart by ALPN: see
// package peer, which also says who may call what.
//
// This package has Raft, its store, forwarding and the leader's loop. The calls and the other loops belong to parts,
// which parts.go lists: those below internal here, and each feature's onleader.
package control
