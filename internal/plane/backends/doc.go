// Package backends is the plane that leads connections to servers outside of the cluster. It is pure; package nft does the work.
//
// The managers give each server a stand-in address on its service's networks. Each node adds the stand-ins to its own
// View as endpoints, with the result of its own checks as their state. So load balancers, rules, ports, the proxy and
// names treat a server like a replica, and a connection passes no third node:
//
//	task ─► network's namespace ──────────► host's namespace ───────────► server
//	        virtual IP → stand-in           stand-in → server and port
//	        source: the egress link         source: the node
//
// With constraints, only some nodes connect. The others see a stand-in as an endpoint on one of these.
//
// The overlay routes a stand-in to the egress link. This package's plane has the translation in the host's namespace,
// where a second entry of conntrack holds it. The host's rules that keep tasks from agents apply after it.
package backends
