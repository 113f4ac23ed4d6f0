// Package upgradecmd has the command 'upgrade': what an upgrade changes.
package upgradecmd

import (
	"context"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/feature/upgrade/outlook"
	"github.com/shoalnet/shoal/spec"
)

// New returns the command 'upgrade'.
func New(c *cli.Env) *cobra.Command {
	cmd := cli.Group("upgrade", "Prepare an upgrade of Shoal", nil, check(c))
	cmd.Example = "  ./shoal-new upgrade check"
	return cmd
}

func check(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "check", Short: "Show what an upgrade to this version changes in the cluster",
		Long: `Check compares the cluster with this version of Shoal. Run the new binary on a manager, or with a
context, before you upgrade the first node. It changes nothing.

It exits with 1 if this version is older than the cluster, or if a node is older than the
release before this one.`,
		Example: "  ./shoal-new upgrade check\n  ./shoal-new upgrade check -o json", Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cluster, err := read(cmd.Context(), c)
			if err != nil {
				return err
			}
			if err := show(c, cluster); err != nil {
				return err
			}
			return obstacle(cluster)
		},
	}
	c.OutputFlag(cmd, "json")
	return cmd
}

func show(c *cli.Env, cluster outlook.Cluster) error {
	changes := outlook.Of(cluster)
	if c.Output == "json" {
		return c.JSON(struct {
			ClusterLevel int              `json:"cluster_level"`
			Level        int              `json:"level"`
			Changes      []outlook.Change `json:"changes"`
		}{cluster.Level, levels.Current, changes})
	}
	fmt.Fprintf(c.Out, "The cluster is at feature level %d, and this version has level %d.\n", cluster.Level, levels.Current)
	if len(changes) == 0 && cluster.Level <= levels.Current {
		fmt.Fprintln(c.Out, "Nothing changes for its services and users.")
	}
	for _, ch := range changes {
		fmt.Fprintln(c.Out)
		fmt.Fprintf(c.Out, "%s %s: %s\n", ch.Kind, ch.Name, ch.Text)
		if ch.Hint != "" {
			fmt.Fprintf(c.Out, "  %s\n", ch.Hint)
		}
	}
	return nil
}

// obstacle returns why the cluster can't be upgraded to this version node by node, or nil.
func obstacle(cluster outlook.Cluster) error {
	if cluster.Level > levels.Current {
		return fmt.Errorf("this version is older than the cluster: use one of level %d or newer", cluster.Level)
	}
	var names []string
	for _, ch := range cluster.TooOld() {
		names = append(names, ch.Name)
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("this version doesn't work with the older Shoal on %s: upgrade there to %s first, or upgrade all nodes at once",
		spec.Few(names), levels.LowestVersion)
}

// read lists what the cluster has.
func read(ctx context.Context, c *cli.Env) (out outlook.Cluster, _ error) {
	info, err := c.Local().Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return out, err
	}
	out.Level = int(info.GetClusterLevel())
	services, err := c.Services(ctx)
	if out.Services, err = converted(services, err, api.ToService); err != nil {
		return out, err
	}
	tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{})
	out.Tasks, err = converted(tasks, err, api.ToTask)
	if err != nil {
		return out, err
	}
	networks, _, err := c.Networks(ctx)
	if out.Networks, err = converted(networks, err, api.ToNetwork); err != nil {
		return out, err
	}
	nodes, _, err := c.Nodes(ctx)
	if out.Nodes, err = converted(nodes, err, api.ToNode); err != nil {
		return out, err
	}
	volumes, err := c.API().Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	readData(ctx, c, volumes, &out)
	if err == nil {
		err = readUsers(ctx, c, &out)
	}
	if err != nil && out.Level < levels.Lowest { // the first releases lack these calls
		return out, nil
	}
	if out.Shown != nil {
		out.Loaded = loadedImages(ctx, c, info.GetNode().GetId(), out.Services)
	}
	return out, err
}

func readUsers(ctx context.Context, c *cli.Env, into *outlook.Cluster) error {
	users, err := c.Control().ListUsers(ctx, &shoalv1.ListUsersRequest{})
	if connect.CodeOf(err) == connect.CodePermissionDenied {
		fmt.Fprintln(c.Err, "warning: the changes for users and for the cluster's settings are left out, because only admins can list users")
		return nil
	} else if err != nil {
		return err
	}
	for _, u := range users.GetUsers() {
		into.Users = append(into.Users, api.ToUser(u))
	}
	shown, err := c.Control().ShowCluster(ctx, &shoalv1.ShowClusterRequest{})
	if err != nil {
		return err
	}
	into.Shown = shown
	return nil
}

// converted converts the result of a list, unless that has failed.
func converted[A, B any](in []A, err error, convert func(A) (B, error)) ([]B, error) {
	out := make([]B, len(in))
	for i := 0; i < len(in) && err == nil; i++ {
		out[i], err = convert(in[i])
	}
	return out, err
}
