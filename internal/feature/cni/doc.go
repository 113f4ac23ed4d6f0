// Package cni is Shoal's CNI plugin (https://www.cni.dev/docs/spec/). Container runtimes such as
// podman, nerdctl and containerd call it to attach a container to a network.
//
// The plugin keeps nothing itself. It asks the managers, through the agent's socket, for a task
// whose network namespace is the container's (spec.Owner). The agent wires it. So a container that
// dies without a DEL, or whose ADD was interrupted, needs no cleanup by anybody.
//
// # Map
//
// Elsewhere: internal/runtime/attached, internal/control/internal/attached, integration/cni_test.go.
//
// Manual: docs/guides/other-runtimes.md.
package cni
