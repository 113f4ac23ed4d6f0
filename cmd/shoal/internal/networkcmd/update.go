package networkcmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

func netUpdate(c *cli.Env) *cobra.Command {
	var opts []string
	var detach bool
	var wait time.Duration
	cmd := &cobra.Command{Use: "update NETWORK", Short: "Turn encryption on for a network", Args: cli.Exactly(1),
		Long: `Update turns encryption on for an overlay network. Its tasks and connections continue. The
command returns when all nodes send the network's packets encrypted, and refuse others.
Until a node sends that way, --opt encrypted=false cancels the change.`,
		Example:           "  shoal net update --opt encrypted app\n  shoal net update --opt encrypted=false app",
		ValidArgsFunction: c.Complete(c.NetworkNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			on, err := encryptedOption(opts)
			if err == nil && wait <= 0 {
				err = fmt.Errorf("--timeout %s: use a positive duration, or --detach", wait)
			}
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			if _, _, err := c.Networks(cmd.Context(), args[0]); err != nil { // names the network if args[0] begins its ID
				return err
			}
			id, err := c.API().EncryptNetwork(cmd.Context(), args[0], !on)
			if err != nil {
				return err
			}
			if on && !detach {
				done := c.Progress("Waiting until all nodes encrypt the network")
				err = c.API().AwaitNetworkEncrypted(cmd.Context(), id, wait)
				if done(); errors.Is(err, client.ErrEncrypting) {
					return cli.Pending("network %s: %w", args[0], err)
				} else if err != nil {
					return err
				}
			}
			fmt.Fprintln(c.Out, args[0])
			return nil
		}}
	f := cmd.Flags()
	f.StringArrayVarP(&opts, "opt", "o", nil, "driver option: encrypted (encrypt the traffic between nodes)")
	f.BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the nodes")
	f.DurationVar(&wait, "timeout", client.EncryptWait, "how long to wait")
	return cmd
}

// encryptedOption returns what the values of --opt say. No other option can be changed.
func encryptedOption(opts []string) (on bool, err error) {
	if len(opts) == 0 {
		return false, cli.ErrNoChange
	}
	for _, o := range opts {
		key, value, _ := strings.Cut(o, "=")
		if key != spec.OptEncrypted {
			return false, fmt.Errorf("option %q can't be changed: only %s can", key, spec.OptEncrypted)
		}
		if on, _, err = spec.ParseEncrypted(map[string]string{key: value}); err != nil {
			return false, err
		}
	}
	return on, nil
}
