package volumecmd

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/localfile"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// download writes the archive of a node's volume to out, and what the node says about it to standard error.
func download(c *cli.Env, cmd *cobra.Command, req *shoalv1.VolumeExportRequest, node string, out io.Writer) error {
	stream, err := c.Node().VolumeExport(rpc.OnNode(cmd.Context(), node), req)
	if err != nil {
		return err
	}
	return c.API().Explain(localfile.Download(stream, out, func(msg *shoalv1.VolumeExportResponse) []byte {
		if note := msg.GetNote(); note != "" {
			fmt.Fprintf(c.Err, "%s: %s\n", req.GetName(), note)
		}
		if warning := msg.GetWarning(); warning != "" {
			fmt.Fprintf(c.Err, "warning: %s\n", warning)
		}
		return msg.GetData()
	}))
}
