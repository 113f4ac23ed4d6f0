package volumecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
}

// listCopies prints the named volumes of all nodes, as the managers know them.
func listCopies(ctx context.Context, c *cli.Env, quiet bool) error {
	known, err := c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	if err != nil {
		return err
	}
	rows, all := [][]string{{"VOLUME NAME", "NODE", "WRITTEN BY", "NOTE"}}, []copyRow{}
	for i, v := range known.Copies {
		row := copyRow{v.Name, v.NodeName, append([]string{}, v.Writers...), copyNote(v, known)}
		by := cmp.Or(strings.Join(v.Writers, ","), "-")
		rows, all = append(rows, []string{v.Name, v.NodeName, by, row.Note}), append(all, row)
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
			_, resp, err := volumesOf(c, cmd, node, false)
			if err != nil {
				return err
			}
			rows := [][]string{{"DRIVER", "VOLUME NAME", "USED BY"}}
			all := []volumeRow{}
			for _, v := range resp.Volumes {
				if quiet {
					fmt.Fprintln(c.Out, v.Name)
				}
				used := "-"
				if len(v.InUse) > 0 {
					used = fmt.Sprint(len(v.InUse))
				}
				rows = append(rows, []string{"local", v.Name, used})
				all = append(all, toVolumeRow(v, resp.Node))
			}
			return printList(c, quiet, rows, all)
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "only display names")
	cmd.Flags().BoolVar(&allNodes, "all-nodes", false, "list the named volumes of all nodes, and the services that write to them")
	c.OutputFlag(cmd, "json")
	c.OnNode(cmd, &node)
	return cmd
}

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
