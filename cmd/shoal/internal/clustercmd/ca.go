package clustercmd

import (
	"encoding/pem"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

func caCmd(c *cli.Env) *cobra.Command {
	g := cli.Group("ca", "Show or rotate the cluster's certificate authority (CA)", nil, caShow(c), caRotate(c))
	g.Example = "  shoal ca show\n  shoal ca rotate"
	return g
}

func pemOf(der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))
}

func caShow(c *cli.Env) *cobra.Command {
	var certs bool
	cmd := &cobra.Command{Use: "show", Short: "Show the CA certificate, and the progress of its rotation", Args: cli.Exactly(0),
		Example: "  shoal ca show\n  shoal ca show --pem > root.pem",
		RunE: func(cmd *cobra.Command, _ []string) error {
			m, err := c.Control().ShowCA(cmd.Context(), &shoalv1.ShowCARequest{})
			if err != nil {
				return err
			}
			root := func(r *shoalv1.ShowCAResponse_Root) map[string]any {
				if r == nil {
					return nil
				}
				return map[string]any{"digest": r.Digest, "created_ms": r.CreatedMs, "end_ms": r.EndMs, "certificate": pemOf(r.Certificate)}
			}
			switch {
			case c.Output == "json":
				return c.JSON(map[string]any{"cluster": m.Cluster, "root": root(m.Root), "old": root(m.Old), "waiting": m.Waiting, "lost": m.Lost})
			case certs:
				fmt.Fprint(c.Data(), pemOf(m.Root.GetCertificate()))
				if m.Old != nil {
					fmt.Fprint(c.Data(), pemOf(m.Old.Certificate))
				}
				return nil
			}
			day := func(ms int64) string { return time.UnixMilli(ms).UTC().Format("2006-01-02") }
			rows := [][]string{{"Cluster:", m.Cluster}, {"Root:", m.Root.GetDigest()}, {"Made:", day(m.Root.GetCreatedMs())}, {"Ends:", day(m.Root.GetEndMs())}}
			if m.Old != nil {
				rows = append(rows, []string{"Replaces:", m.Old.Digest})
				state := "all nodes have moved; the old root goes now"
				if len(m.Waiting) > 0 {
					state = "not moved yet: " + strings.Join(m.Waiting, ", ")
				}
				rows = append(rows, []string{"Rotation:", state})
				if len(m.Lost) > 0 {
					rows = append(rows, []string{"Down:", strings.Join(m.Lost, ", ") + ": nobody waits for them; they may have to join again"})
				}
			}
			c.Table(rows)
			return nil
		}}
	cmd.Flags().BoolVar(&certs, "pem", false, "only display the certificate, in PEM format")
	c.OutputFlag(cmd, "json")
	return cmd
}

func caRotate(c *cli.Env) *cobra.Command {
	var detach bool
	var wait time.Duration
	cmd := &cobra.Command{Use: "rotate", Short: "Replace the cluster's CA", Args: cli.Exactly(0),
		Example: "  shoal ca rotate\n  shoal ca rotate -d; shoal ca show",
		Long: `Rotate replaces the cluster's CA. It waits until every running node has a certificate from the
new CA; then the old CA is no longer trusted. Nodes and services keep working. A node that is
down doesn't block the rotation, but has to leave and join again if it comes back later. Join
tokens change too: 'shoal token show' prints the new ones.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := c.Control().RotateCA(cmd.Context(), &shoalv1.RotateCARequest{})
			if err != nil {
				return err
			}
			if detach {
				fmt.Fprintln(c.Out, resp.Digest)
				return nil
			}
			done := c.Progress("Waiting until all nodes have a certificate by the new root")
			defer done()
			var left []string
			for end := time.Now().Add(wait); ; {
				ca, err := c.Control().ShowCA(cmd.Context(), &shoalv1.ShowCARequest{})
				if err != nil {
					return err
				}
				if ca.Old == nil {
					break
				}
				if left = ca.Waiting; time.Now().After(end) {
					return fmt.Errorf("timed out: not all nodes have a certificate of the new CA %s after %s: %s: the rotation continues, see 'shoal ca show'", resp.Digest, wait, strings.Join(left, ", "))
				}
				select {
				case <-cmd.Context().Done():
					return cmd.Context().Err()
				case <-time.After(100 * time.Millisecond):
				}
			}
			done()
			fmt.Fprintln(c.Out, resp.Digest)
			return nil
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the nodes' new certificates")
	cmd.Flags().DurationVar(&wait, "timeout", 5*time.Minute, "how long to wait for the nodes' new certificates")

	return cmd
}
