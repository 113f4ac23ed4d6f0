package networkcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

func netRotateKeys(c *cli.Env) *cobra.Command {
	var detach, show bool
	var wait time.Duration
	cmd := &cobra.Command{Use: "rotate-keys", Short: "Replace the keys of encrypted networks", Args: cli.Exactly(0),
		Long: `Rotate-keys gives encrypted networks new keys. Every node makes its own, and connections
continue. The command returns when all nodes send with the new keys. The old keys are removed
when all nodes have new ones, or after an hour if a node is down. Keys are also replaced every 12 hours.`,
		Example: "  shoal net rotate-keys\n  shoal net rotate-keys --show",
		RunE: func(cmd *cobra.Command, _ []string) error {
			ask := func(look bool) (*shoalv1.RotateEncryptionResponse, error) {
				return c.Control().RotateEncryption(cmd.Context(), &shoalv1.RotateEncryptionRequest{Look: look})
			}
			now, err := ask(show)
			if err != nil {
				return err
			}
			if show {
				c.Table(keyRows(now))
				return nil
			}
			if detach {
				return nil
			}
			defer c.Progress("Waiting until all nodes use the new keys")()
			goal := now.GetEncryption().GetNewest()
			for end := time.Now().Add(wait); now.GetEncryption().GetUse() < goal; {
				if time.Now().After(end) {
					return cli.Pending("timed out after %s: waiting for %s: the rotation continues, see 'shoal net rotate-keys --show'", wait, orNone(now.Waits))
				}
				if !sleep.For(cmd.Context(), 100*time.Millisecond) {
					return cmd.Context().Err()
				}
				if now, err = ask(true); err != nil {
					return err
				}
			}
			return nil
		}}
	cmd.Flags().BoolVar(&show, "show", false, "only show the age of the keys and the progress of a rotation")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the nodes")
	cmd.Flags().DurationVar(&wait, "timeout", time.Minute, "how long to wait")
	return cmd
}

func orNone(names []string) string {
	if len(names) == 0 {
		return "none"
	}
	return strings.Join(names, ", ")
}

// keyRows tells how the keys of encrypted networks are.
func keyRows(m *shoalv1.RotateEncryptionResponse) [][]string {
	e := m.GetEncryption()
	if e.GetUse() == 0 {
		return [][]string{{"Encryption:", "the cluster has no encrypted networks"}}
	}
	state := "complete"
	switch {
	case e.Newest > e.Use:
		state = "nodes make new keys"
	case e.Keep < e.Use:
		state = "the new keys are in use, and the old ones are still accepted"
	}
	rows := [][]string{{"Generation:", fmt.Sprint(e.Use)}, {"Since:", time.UnixMilli(e.SinceMs).UTC().Format(time.RFC3339)}, {"Rotation:", state}}
	if len(m.Waits) > 0 {
		rows = append(rows, []string{"Waiting for:", strings.Join(m.Waits, ", ")})
	}
	return rows
}
