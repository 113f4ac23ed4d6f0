package volumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
)

// copyRow is a volume on one of the cluster's nodes, for JSON.
type copyRow struct {
	Name     string   `json:"Name"`
	Node     string   `json:"Node"`
	Services []string `json:"Services"`
	Note     string   `json:"Note,omitempty"`
	safety
}

// listCopies prints the named volumes of all nodes, as the managers know them.
func listCopies(ctx context.Context, c *cli.Env, quiet bool) error {
	known, err := c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	if err != nil {
		return err
	}
	var sizes map[[2]string]*int64
	if !quiet {
		sizes = sizesOf(ctx, c, known.GetCopies())
	}
	rows, all := [][]string{slices.Concat([]string{"VOLUME NAME", "NODE", "WRITTEN BY"}, safetyHeads, []string{"NOTE"})}, []copyRow{}
	for i, v := range known.Copies {
		safe := safetyOf(known, v.GetName(), v.GetNodeName(), sizes[[2]string{v.GetNode(), v.GetName()}])
		row := copyRow{v.Name, v.NodeName, append([]string{}, v.Writers...), copyNote(v, known), safe}
		by := cmp.Or(strings.Join(v.Writers, ","), "-")
		rows, all = append(rows, slices.Concat([]string{v.Name, v.NodeName, by}, safe.cells(), []string{row.Note})), append(all, row)
		if quiet && (i == 0 || known.Copies[i-1].Name != v.Name) {
			fmt.Fprintln(c.Out, v.Name)
		}
	}
	return printList(c, quiet, rows, all)
}

func copyNote(v *shoalv1.VolumeCopy, known *shoalv1.ListVolumesResponse) string {
	for _, m := range known.Moves {
		if !client.MoveEnded(m) && (m.From == v.Node || m.To == v.Node) && slices.Contains(m.Volumes, v.Name) {
			_, what, _ := strings.Cut(client.MoveLine(m), ": ")
			return what
		}
	}
	for _, w := range known.Warnings {
		if w.Volume == v.Name && w.Node == v.Node {
			return w.Message
		}
	}
	switch {
	case v.Mounted:
		return "another file system"
	case v.Empty:
		return "empty"
	}
	return ""
}

func volumeLs(c *cli.Env) *cobra.Command {
	var node string
	var quiet, allNodes bool
	cmd := &cobra.Command{Use: "ls", Short: "List volumes", Example: "  shoal volume ls --node node2\n  shoal volume ls --all-nodes", Aliases: []string{"list"}, Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if allNodes && node != "" {
				return cli.UsageError(cmd, errors.New("use either --node or --all-nodes"))
			}
			if allNodes {
				return listCopies(cmd.Context(), c, quiet)
			}
			return listNode(cmd, c, node, quiet)
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "only display names")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false, "list the named volumes of all nodes, and the services that write to them")
	c.OutputFlag(cmd, "json")
	c.OnNode(cmd, &node)
	return cmd
}

// listNode prints the volumes of one node.
func listNode(cmd *cobra.Command, c *cli.Env, node string, quiet bool) error {
	_, resp, err := volumesOf(c, cmd, node, &shoalv1.VolumeListRequest{Sizes: !quiet})
	if err != nil {
		return err
	}
	var known *shoalv1.ListVolumesResponse
	if !quiet && len(resp.GetVolumes()) > 0 {
		ctx, cancel := context.WithTimeout(cmd.Context(), managersTimeout)
		defer cancel()
		known, _ = c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true}) // a worker's own list needs no managers
	}
	rows, all := [][]string{append([]string{"DRIVER", "VOLUME NAME", "USED BY"}, safetyHeads...)}, []volumeRow{}
	for _, v := range resp.GetVolumes() {
		if quiet {
			fmt.Fprintln(c.Out, v.GetName())
		}
		row, used := toVolumeRow(v, resp.GetNode()), "-"
		row.safety = safetyOf(known, v.GetName(), resp.GetNode(), v.Size)
		if len(v.GetInUse()) > 0 {
			used = strconv.Itoa(len(v.GetInUse()))
		}
		rows, all = append(rows, append([]string{row.Driver, v.GetName(), used}, row.cells()...)), append(all, row)
	}
	return printList(c, quiet, rows, all)
}

// managersTimeout bounds the wait for the columns that only the managers know.
const managersTimeout = time.Second

// printList prints volumes as a table or as JSON. With quiet it prints nothing: the caller has printed the names.
func printList(c *cli.Env, quiet bool, rows [][]string, all any) error {
	switch {
	case quiet:
	case c.Output == "json":
		return c.JSON(all)
	default:
		c.Table(rows)
	}
	return nil
}
