package imagecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/docker/go-units"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
)

func imagePrune(c *cli.Env) *cobra.Command {
	var node string
	var filters []string
	var all, force bool
	cmd := &cobra.Command{Use: "prune", Short: "Remove unused images from a node", Example: "  shoal image prune -a --filter until=24h", Args: cli.Exactly(0),
		Long: "Prune removes untagged images that no task uses. With -a it removes all images that no\ntask uses. The images of each service's current, previous and canary version stay.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			want, unused, err := parsePruneFilters(filters)
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			ctx := rpc.OnNode(cmd.Context(), id)
			if all && !force {
				if err := askForLocal(ctx, c, want); err != nil {
					return err
				}
			}
			var resp *shoalv1.ImageRemoveResponse
			if want.Empty() {
				resp, err = c.Node().ImagePrune(ctx, &shoalv1.ImagePruneRequest{All: all, UnusedMs: unused.Milliseconds()})
			} else {
				resp, err = pruneByLabel(ctx, c, want, all)
			}
			for _, r := range resp.GetRemoved() {
				fmt.Fprintln(c.Out, "Removed: "+r)
			}
			if err != nil {
				return err
			}
			printNotes(c, "", resp)
			fmt.Fprintf(c.Out, "Total reclaimed space: %s\n", units.HumanSize(float64(resp.Bytes)))
			return nil
		}}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "remove all unused images, not just untagged ones")
	cmd.Flags().BoolVarP(&force, "force", "f", false, "don't ask before removing images that no registry has")
	cmd.Flags().StringArrayVar(&filters, "filter", nil,
		"only remove images that have been unused for until=DURATION, or that match "+output.PruneFilterForms+" (repeatable)")
	c.OnNode(cmd, &node)
	return cmd
}

// askForLocal asks before a prune of tagged images that were loaded, built or committed: they can't be pulled again.
func askForLocal(ctx context.Context, c *cli.Env, want output.PruneFilter) error {
	list, err := c.Node().ImageList(ctx, &shoalv1.ImageListRequest{})
	var names []string
	for _, i := range list.GetImages() {
		tagged := i.GetLocal() && !strings.Contains(i.GetRef(), "@")
		if tagged && len(i.GetInUse()) == 0 && want.Selects(i.GetLabels()) {
			names = append(names, i.GetName())
		}
	}
	if err != nil || len(names) == 0 {
		return err
	}
	return c.Consent("no registry has these images, and this removes those that no service needs", names)
}

// parsePruneFilters returns the labels and the time without use that the values of --filter ask for.
func parsePruneFilters(filters []string) (want output.PruneFilter, unused time.Duration, err error) {
	timed := false
	for _, f := range filters {
		if v, ok := strings.CutPrefix(f, "until="); ok {
			timed = true
			if unused, err = time.ParseDuration(v); err != nil || unused < 0 {
				return want, 0, fmt.Errorf("--filter %q: want a duration like 24h", f)
			}
		} else if ok := want.Add(f); !ok && f != "" {
			return want, 0, fmt.Errorf("--filter %q: use until=DURATION, %s", f, output.PruneFilterForms)
		}
	}
	if timed && !want.Empty() {
		return want, 0, errors.New("--filter can't combine until with labels: use one of them, or 'docker image prune'")
	}
	return want, unused, nil
}

// pruneByLabel removes the selected images one by one, because a node's own prune knows no labels.
// After an error, it also returns the images that it has removed.
func pruneByLabel(ctx context.Context, c *cli.Env, want output.PruneFilter, all bool) (*shoalv1.ImageRemoveResponse, error) {
	out := &shoalv1.ImageRemoveResponse{}
	list, err := c.Node().ImageList(ctx, &shoalv1.ImageListRequest{})
	if err != nil {
		return out, err
	}
	seen := map[string]bool{}
	for _, i := range list.GetImages() {
		stays := slices.ContainsFunc(list.GetImages(), func(name *shoalv1.Image) bool {
			tagged := !strings.Contains(name.GetRef(), "@")
			return name.GetDigest() == i.GetDigest() && (len(name.GetInUse()) > 0 || !all && tagged)
		})
		// The labels of a damaged image are unknown.
		if seen[i.GetDigest()] || stays || i.GetDamaged() || !want.Selects(i.GetLabels()) {
			continue
		}
		seen[i.GetDigest()] = true
		resp, err := c.Node().ImageRemove(ctx, &shoalv1.ImageRemoveRequest{Image: i.GetDigest(), KeepNeeded: true})
		switch {
		case err == nil:
			out.Removed = append(out.Removed, resp.GetRemoved()...)
			out.Bytes += i.GetSize()
		case causeof.Error(err).Code == cause.InUse:
			out.Notes = append(out.Notes, fmt.Sprintf("image %s stays, because a service or task needs it", i.GetName()))
		case connect.CodeOf(err) != connect.CodeNotFound:
			return out, err
		}
	}
	return out, nil
}
