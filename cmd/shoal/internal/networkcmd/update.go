package networkcmd

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

func netUpdate(c *cli.Env) *cobra.Command {
	var opts []string
	var attachable, detach bool
	var wait time.Duration
	cmd := &cobra.Command{Use: "update NETWORK", Short: "Turn a network's encryption on or off, or change who may join it", Args: cli.Exactly(1),
		Long: `Update turns encryption on for an overlay network. Its tasks and connections continue. The
command returns when all nodes send the network's packets encrypted, and refuse others.
An admin turns it off in the same way with --opt encrypted=false. Either reverses the other.

--attachable opens the network to the containers of workers. --attachable=false closes it, once
none of them runs there.`,
		Example:           "  shoal net update --opt encrypted app\n  shoal net update --attachable app",
		ValidArgsFunction: c.Complete(c.NetworkNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			on, err := encryptedOption(opts)
			if len(opts) == 0 && !cmd.Flags().Changed("attachable") {
				err = cli.ErrNoChange
			}
			if err == nil && wait <= 0 {
				err = fmt.Errorf("--timeout %s: use a positive duration, or --detach", wait)
			}
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			if _, _, err := c.Networks(cmd.Context(), args[0]); err != nil { // names the network if args[0] begins its ID
				return err
			}
			if cmd.Flags().Changed("attachable") {
				_, err = c.Control().UpdateNetwork(cmd.Context(), &shoalv1.UpdateNetworkRequest{Ref: args[0], Attachable: attachable})
			}
			if err != nil {
				return err
			} else if len(opts) == 0 {
				fmt.Fprintln(c.Out, args[0])
				return nil
			}
			id, err := c.API().EncryptNetwork(cmd.Context(), args[0], !on)
			if err != nil {
				return err
			}
			progress, await := "Waiting until all nodes encrypt the network", c.API().AwaitNetworkEncrypted
			if !on {
				progress, await = "Waiting until all nodes have turned the network's encryption off", c.API().AwaitNetworkUnencrypted
			}
			if !detach {
				done := c.Progress(progress)
				err = await(cmd.Context(), id, wait)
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
	f.BoolVar(&attachable, "attachable", false, "let workers put containers on the network")
	f.BoolVarP(&detach, "detach", "d", false, "return immediately instead of waiting for the nodes")
	f.DurationVar(&wait, "timeout", client.EncryptWait, "how long to wait")
	return cmd
}

// encryptedOption returns what the values of --opt say. No other option can be changed.
func encryptedOption(opts []string) (on bool, err error) {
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
