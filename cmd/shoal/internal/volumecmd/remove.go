package volumecmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/feature/volumes/volumehome"
	"github.com/shoalnet/shoal/spec"
)

func volumeRm(c *cli.Env) *cobra.Command {
	var node string
	var force, giveUp bool
	cmd := &cobra.Command{Use: "rm VOLUME [VOLUME...]", Short: "Remove volumes and their data", Example: "  shoal volume rm data", Aliases: []string{"remove"}, Args: cli.AtLeast(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if giveUp {
				return giveUpVolumes(c, cmd, node, args)
			}
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			check := func(string) error { return nil }
			if node == "" {
				if check, err = checkOfPlace(cmd.Context(), c, args); err != nil {
					return err
				}
			}
			var errs []error
			for _, a := range args {
				err := check(a)
				if err == nil {
					err = removeVolume(rpc.OnNode(cmd.Context(), id), c, a, force)
				}
				if err != nil {
					errs = append(errs, err)
					continue
				}
				fmt.Fprintln(c.Out, a)
			}
			return errors.Join(errs...)
		}}
	cmd.Flags().BoolVarP(&force, "force", "f", false,
		"don't ask before deleting data that a service returns to, and succeed if a volume doesn't exist")
	cmd.Flags().BoolVar(&giveUp, "give-up", false,
		"forget the volume of a --node that is down or removed, or a directory of any --node; its replica starts without the data")
	c.OnNode(cmd, &node)
	return cmd
}

// removeVolume removes a volume, and asks the user if a service returns to it.
func removeVolume(ctx context.Context, c *cli.Env, name string, force bool) error {
	_, err := c.Node().VolumeRemove(ctx, &shoalv1.VolumeRemoveRequest{Name: name, Force: force})
	if err == nil || force {
		return err
	}
	why := causeof.Error(err)
	if why.Code != cause.VolumeNeeded || !c.Confirm(output.Capital(why.Arg(cause.Detail))+". Delete it?") {
		return err
	}
	return removeVolume(ctx, c, name, true)
}

// checkOfPlace returns a function that fails for a volume whose data is on another node than this one. Removing nothing,
// or an empty copy, would look like success.
func checkOfPlace(ctx context.Context, c *cli.Env, names []string) (func(name string) error, error) {
	places, err := volumehome.Find(ctx, c.Node(), names...)
	if err != nil {
		return nil, err
	}
	list, err := c.Node().VolumeList(ctx, &shoalv1.VolumeListRequest{})
	if err != nil {
		return nil, err
	}
	return func(name string) error {
		listed := slices.ContainsFunc(list.GetVolumes(), func(v *shoalv1.Volume) bool { return v.GetName() == name })
		here := listed || places.Exists(name) // only the managers list a lost volume
		if !here && places.Unanswered {
			return fmt.Errorf("%s has no volume %s, and no manager answers, so it is unknown whether another node has: "+
				"choose a node with --node", places.Self, name)
		}
		meant := places.Others(name)
		if here {
			meant = places.Elsewhere(name, false)
		}
		if len(meant) > 0 {
			return fmt.Errorf("%s: choose a node with --node", volumehome.Describe(meant))
		}
		return nil
	}, nil
}

// giveUpVolumes has the managers forget volumes of a node that doesn't answer.
func giveUpVolumes(c *cli.Env, cmd *cobra.Command, node string, names []string) error {
	if node == "" {
		return cli.UsageError(cmd, errors.New("--give-up needs the --node that is down or removed"))
	}
	var errs []error
	for _, name := range names {
		req := &shoalv1.MoveVolumeRequest{Id: spec.NewID(), Name: name, From: node, GiveUp: true}
		if _, err := c.Control().MoveVolume(cmd.Context(), req); err != nil {
			errs = append(errs, err)
			continue
		}
		fmt.Fprintln(c.Out, name)
	}
	return errors.Join(errs...)
}

func volumePrune(c *cli.Env) *cobra.Command {
	var node string
	var all, force bool
	var filters []string
	cmd := &cobra.Command{Use: "prune", Short: "Remove unused volumes", Example: "  shoal volume prune -a", Args: cli.Exactly(0),
		Long: "Prune deletes anonymous volumes that no task uses, with their data. With -a it also deletes\nnamed volumes. " +
			"It lists them, and asks first. It never deletes a volume that a stopped service\nor a rollback returns to, " +
			"or the volumes of plugins, which other nodes may use.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			var want output.PruneFilter
			for _, f := range filters {
				if ok := want.Add(f); !ok {
					return cli.UsageError(cmd, fmt.Errorf("filter %q: use %s", f, output.PruneFilterForms))
				}
			}
			id, resp, err := volumesOf(c, cmd, node, &shoalv1.VolumeListRequest{Needs: true})
			if err != nil {
				return err
			}
			if all && resp.GetUnanswered() {
				return errors.New("no manager answers, so it is unknown which volumes services need: try again, or use 'shoal volume rm'")
			}
			unused := slices.DeleteFunc(resp.GetVolumes(), func(v *shoalv1.Volume) bool {
				kept := len(v.GetInUse()) > 0 || v.GetNeeded() || v.GetDriver() != ""
				selected := (all || v.GetAnonymous()) && want.Selects(v.GetLabels())
				return kept || !selected
			})
			if len(unused) > 0 && !force {
				if err := c.Consent("this deletes these volumes of "+resp.GetNode()+", with their data", namesOf(unused)); err != nil {
					return err
				}
			}
			return prune(rpc.OnNode(cmd.Context(), id), c, unused)
		}}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "remove all unused volumes, not just anonymous ones")
	cmd.Flags().StringArrayVar(&filters, "filter", nil, "only remove volumes that match "+output.PruneFilterForms+" (repeatable)")
	cmd.Flags().BoolVarP(&force, "force", "f", false, "don't prompt for confirmation")
	c.OnNode(cmd, &node)
	return cmd
}

// namesOf returns the names of volumes, those of anonymous ones last.
func namesOf(volumes []*shoalv1.Volume) []string {
	var named, anonymous []string
	for _, v := range volumes {
		if v.GetAnonymous() {
			anonymous = append(anonymous, v.GetName())
		} else {
			named = append(named, v.GetName())
		}
	}
	return append(named, anonymous...)
}

// prune removes volumes. The node checks named ones again, because a service may have got one while the user was asked.
func prune(ctx context.Context, c *cli.Env, volumes []*shoalv1.Volume) (refused error) {
	for _, v := range volumes {
		_, err := c.Node().VolumeRemove(ctx, &shoalv1.VolumeRemoveRequest{Name: v.GetName(), Force: v.GetAnonymous()})
		switch {
		case err == nil:
			fmt.Fprintln(c.Out, v.GetName())
		case connect.CodeOf(err) == connect.CodePermissionDenied:
			refused = err // the user's own volumes are removed all the same
		case connect.CodeOf(err) != connect.CodeNotFound:
			return err
		}
	}
	return refused
}
