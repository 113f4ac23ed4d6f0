package volumecmd

import (
	"fmt"
	"io"
	"strings"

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
	first := true
	return c.API().Explain(localfile.Download(stream, out, func(msg *shoalv1.VolumeExportResponse) []byte {
		if first && !msg.GetCanPause() {
			warnOfOlderNode(c, cmd, req.GetName(), node)
		}
		if first && req.GetTempDir() != "" && !msg.GetHasTempDir() {
			fmt.Fprintln(c.Err, "warning: --temp-dir has no effect, because the volume's node runs an older version")
		}
		first = false
		if note := msg.GetNote(); note != "" {
			fmt.Fprintf(c.Err, "%s: %s\n", req.GetName(), note)
		}
		if warning := msg.GetWarning(); warning != "" {
			fmt.Fprintf(c.Err, "warning: %s\n", warning)
		}
		return msg.GetData()
	}))
}

// warnOfOlderNode warns if tasks use a volume whose node can't pause them.
func warnOfOlderNode(c *cli.Env, cmd *cobra.Command, name, node string) {
	users := "its writers"
	if list, err := c.Node().VolumeList(rpc.OnNode(cmd.Context(), node), &shoalv1.VolumeListRequest{}); err == nil {
		for _, v := range list.GetVolumes() {
			if v.GetName() == name {
				users = strings.Join(v.GetInUse(), ", ")
			}
		}
	}
	if users != "" {
		fmt.Fprintf(c.Err, "warning: the archive may be inconsistent: the node of volume %s runs an older version, which doesn't pause %s. "+
			"Upgrade the node, or stop the writers first\n", name, users)
	}
}
