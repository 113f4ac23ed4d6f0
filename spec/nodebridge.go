package spec

// NodeBridge returns the name of the network that Docker's socket on a node shows as "bridge". It is created for that
// node's first container.
func NodeBridge(node string) string { return DriverBridge + "-" + node }

// IsNodeBridge reports whether a network, given by its name and its node, is that node's [NodeBridge].
func IsNodeBridge(name, node string) bool { return node != "" && name == NodeBridge(node) }
