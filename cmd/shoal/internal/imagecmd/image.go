package imagecmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logins"
	"github.com/shoalnet/shoal/cmd/shoal/internal/platformflag"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// Commands returns 'image', its hidden shortcuts, 'login' and 'logout'.
func Commands(c *cli.Env) []*cobra.Command {
	return append(shortcuts(c), imageCmd(c), loginCmd(c), logoutCmd(c))
}

func imageCmd(c *cli.Env) *cobra.Command {
	cmd := cli.Group("image", "Manage the images of a node", nil, imageLs(c), imagePull(c), imageRm(c), imagePrune(c), imageLoad(c), imageSave(c), imageInspect(c))
	cmd.Example = "  shoal image pull nginx\n  shoal image load -i web.tar"
	return cmd
}

func imagePull(c *cli.Env) *cobra.Command {
	var node string
	var quiet bool
	var platform platformflag.Flag
	cmd := &cobra.Command{Use: "pull NAME[:TAG|@DIGEST]", Short: "Pull an image to a node", Args: cli.Exactly(1),
		Example: "  shoal image pull nginx\n  shoal image pull --node node2 registry.example.com:5000/web:1.4",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := spec.ValidateImage(args[0]); err != nil {
				return err
			}
			if err := platform.Parse(cmd); err != nil {
				return err
			}
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			if err := platform.Check(cmd.Context(), c, id); err != nil {
				return err
			}
			auth, err := logins.ForImage(args[0])
			if err != nil {
				return err
			}
			stream, err := c.Node().ImagePull(rpc.OnNode(cmd.Context(), id), &shoalv1.ImagePullRequest{Image: args[0], Auth: auth})
			if err != nil {
				return err
			}
			defer stream.Close()
			tty, last := c.ErrIsTerminal() && !quiet, ""
			for stream.Receive() {
				m := stream.Msg()
				if m.Done != "" {
					if tty {
						c.Overwrite("")
					}
					fmt.Fprintln(c.Out, m.Done)
					return nil
				}
				switch {
				case quiet || m.Progress == last:
				case tty:
					c.Overwrite(cli.Clip(m.Progress, 79))
				default:
					fmt.Fprintln(c.Err, m.Progress)
				}
				last = m.Progress
			}
			if tty && last != "" {
				fmt.Fprintln(c.Err)
			}
			if err := stream.Err(); err != nil {
				return c.API().Explain(err)
			}
			return errors.New("the node ended the pull without a reason: see its agent's log")
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress the progress output")
	platform.Add(cmd.Flags())
	c.OnNode(cmd, &node)
	return cmd
}

// shortcuts are Docker's commands without the noun, for who has them in the fingers.
func shortcuts(c *cli.Env) []*cobra.Command {
	images := imageLs(c)
	images.Use, images.Aliases = "images [NAME]", nil
	rmi := imageRm(c)
	rmi.Use, rmi.Aliases = "rmi IMAGE [IMAGE...]", nil
	out := []*cobra.Command{images, rmi, imagePull(c), imageLoad(c), imageSave(c)}
	for _, cmd := range out {
		cmd.Hidden = true
	}
	return out
}
