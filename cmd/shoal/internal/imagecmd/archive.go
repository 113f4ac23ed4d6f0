package imagecmd

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/localfile"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/feature/images/archive"
)

func imageLoad(c *cli.Env) *cobra.Command {
	var node, input, name string
	var quiet, allNodes bool
	cmd := &cobra.Command{Use: "load", Short: "Load images from a tar archive into a node, or all nodes", Args: cli.Exactly(0),
		Long:    "Load reads a tar archive from a file or standard input, and prints the names of its images.\nThe archive is from 'docker save', or contains an OCI layout. It can be compressed with\ngzip, bzip2, zstd, or xz if the node has that program. Of an uncompressed archive, only the layers\nare sent that the cluster lacks. With --all-nodes the other nodes then copy the missing parts from this node.",
		Example: "  shoal image load -i web.tar\n  docker save web:1.4 | shoal image load --node node2\n  docker save web:1.4 | shoal image load --all-nodes",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var others *spread
			if allNodes && node != "" {
				return cli.UsageError(cmd, errors.New("--node and --all-nodes can't be combined"))
			} else if allNodes {
				var err error
				if others, err = spreadTo(cmd.Context(), c); err != nil {
					return err
				}
			}
			in := c.In
			if input != "" {
				f, err := os.Open(input)
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			} else if c.InIsTerminal() {
				return cli.UsageError(cmd, cli.ErrArchiveAtTerminal)
			}
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			images, err := archive.Loader{Client: c.API(), Node: id}.Load(cmd.Context(), in, name)
			if err != nil {
				return err
			}
			for _, i := range images {
				fmt.Fprintln(c.Out, "Loaded image: "+i)
			}
			if others != nil {
				return spreadImages(cmd.Context(), c, others, images, quiet)
			}
			return nil
		}}
	cmd.Flags().StringVarP(&input, "input", "i", "", "read from a tar archive file (default: standard input)")
	cmd.Flags().StringVar(&name, "name", "", "image name, if the archive doesn't contain one")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress the progress output of --all-nodes")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false, "load into all nodes of the cluster; run this on a manager")
	c.OnNode(cmd, &node)
	return cmd
}

func imageSave(c *cli.Env) *cobra.Command {
	var node, output string
	cmd := &cobra.Command{Use: "save IMAGE [IMAGE...]", Short: "Save images of a node to a tar archive", Args: cli.AtLeast(1),
		Example: "  shoal image save -o web.tar web:1.4",
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			out, done, err := localfile.Archive(c, cmd, output, 0o644)
			if err != nil {
				return err
			}
			defer func() { err = done(err) }()
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			stream, err := c.Node().ImageSave(rpc.OnNode(cmd.Context(), id), &shoalv1.ImageSaveRequest{Images: args})
			if err != nil {
				return err
			}
			return c.API().Explain(localfile.Download(stream, out, (*shoalv1.ImageSaveResponse).GetData))
		}}
	cmd.Flags().StringVarP(&output, "output", "o", "", "write to a file (default: standard output)")
	c.OnNode(cmd, &node)
	return cmd
}
