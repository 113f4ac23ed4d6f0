package clustercmd

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/textfile"
)

func unlockCmd(c *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "unlock", Short: "Unlock a manager after a restart", Args: cli.Exactly(0),
		Long: `Unlock reads the unlock key from the terminal or standard input, so that this manager can
decrypt its state. Until then the node's tasks, networks and DNS work, but it doesn't act
as a manager.`,
		Example: "  shoal unlock\n  shoal unlock < key",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var key []byte
			var err error
			if f, ok := c.In.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
				fmt.Fprint(c.Err, "Unlock key: ")
				key, err = term.ReadPassword(int(f.Fd()))
				fmt.Fprintln(c.Err)
			} else {
				key, err = io.ReadAll(io.LimitReader(c.In, 1024))
			}
			if err != nil {
				return fmt.Errorf("read the unlock key: %w", err)
			}
			_, err = c.Local().Unlock(cmd.Context(), &shoalv1.UnlockRequest{Key: textfile.Decode(key)})
			return err
		}}
}

func unlockKeyCmd(c *cli.Env) *cobra.Command {
	var rotate, quiet bool
	cmd := &cobra.Command{Use: "unlock-key", Short: "Show or rotate the unlock key", Args: cli.Exactly(0),
		Long: `Unlock-key shows the key that managers need after a restart, if the cluster has autolock.
A manager that is down during a rotation needs the old key for its next start, and the new
one afterwards.`,
		Example: "  shoal unlock-key\n  shoal unlock-key --rotate",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := c.Control().UnlockKey(cmd.Context(), &shoalv1.UnlockKeyRequest{Rotate: rotate})
			if err != nil {
				return err
			}
			if resp.Key == "" {
				return errors.New("this cluster has no unlock key: enable autolock with 'shoal cluster update --autolock'")
			}
			if quiet {
				fmt.Fprintln(c.Out, resp.Key)
				return nil
			}
			fmt.Fprintln(cli.Paragraphs(c.Out), unlockKeyText+resp.Key)
			return nil
		}}
	cmd.Flags().BoolVar(&rotate, "rotate", false, "rotate the unlock key")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "only display the key")
	return cmd
}
