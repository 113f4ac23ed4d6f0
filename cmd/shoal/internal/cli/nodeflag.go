package cli

import (
	"github.com/spf13/cobra"
)

// NodeRef returns the ID of the node that --node names, or "" for this node.
func (c *Env) NodeRef(cmd *cobra.Command, ref string) (string, error) {
	if ref == "" {
		return "", nil
	}
	ns, _, err := c.Nodes(cmd.Context(), ref)
	if err != nil {
		return "", err
	}
	return ns[0].Id, nil
}

// OnNode declares --node on a command that concerns one node.
func (c *Env) OnNode(cmd *cobra.Command, node *string) {
	cmd.Flags().StringVar(node, "node", "", "node, by name or ID (default: this one)")
	_ = cmd.RegisterFlagCompletionFunc("node", c.Complete(c.NodeNames))
}
