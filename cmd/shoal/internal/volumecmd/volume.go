package volumecmd

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/keyvalue"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// New returns the command 'volume'.
func New(c *cli.Env) *cobra.Command {
	cmd := cli.Group("volume", "Manage volumes", nil, volumeCreate(c), volumeLs(c), volumeInspect(c), volumeRm(c), volumePrune(c), volumeExport(c), volumeImport(c), volumeMove(c),
		volumeUpdate(c), volumeFailover(c))
	cmd.Example = "  shoal volume create data\n  shoal run --rm -v data:/data debian ls /data"
	return cmd
}

// volumeRow is a volume for JSON, in Docker's words.
type volumeRow struct {
	Name       string            `json:"Name"`
	Driver     string            `json:"Driver"`
	Mountpoint string            `json:"Mountpoint"`
	CreatedAt  time.Time         `json:"CreatedAt"`
	Labels     map[string]string `json:"Labels"`
	Scope      string            `json:"Scope"`
	Options    map[string]string `json:"Options"`
	Node       string            `json:"Node"`
	InUse      []string          `json:"InUse,omitempty"`
	safety
}

func toVolumeRow(v *shoalv1.Volume, node string) volumeRow {
	scope := "local"
	if v.GetGlobal() {
		scope = "global"
	}
	return volumeRow{
		Name: v.GetName(), Driver: cmp.Or(v.GetDriver(), "local"), Mountpoint: v.GetPath(), Labels: v.GetLabels(),
		CreatedAt: time.UnixMilli(v.GetCreatedMs()).UTC(), Scope: scope, Options: v.GetOptions(), Node: node,
		InUse: v.GetInUse(),
	}
}

func volumeCreate(c *cli.Env) *cobra.Command {
	var node, driver, name string
	var labelArgs, optArgs []string
	cmd := &cobra.Command{Use: "create [VOLUME]", Short: "Create a volume on a node", Example: "  shoal volume create data --node node2", Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := spec.ValidateVolumeDriver(driver); err != nil {
				return cli.UsageError(cmd, err)
			}
			if len(args) == 1 {
				name = args[0]
			}
			if name != "" {
				if err := spec.ValidateVolumeName(name); err != nil {
					return err
				}
			}
			l, err := keyvalue.Labels(labelArgs)
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			opts, err := keyvalue.Labels(optArgs)
			if err == nil {
				err = spec.ValidateDriverOptions(driver, opts)
			}
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			id, err := c.NodeRef(cmd, node)
			if err != nil {
				return err
			}
			req := &shoalv1.VolumeCreateRequest{Name: name, Labels: l, Options: opts, Driver: spec.VolumePlugin(driver)}
			resp, err := c.Node().VolumeCreate(rpc.OnNode(cmd.Context(), id), req)
			if err != nil {
				return err
			}
			fmt.Fprintln(c.Out, resp.Volume.Name)
			return nil
		}}
	cmd.Flags().StringVarP(&driver, "driver", "d", "local", "volume driver: local, or the name of a volume plugin")
	cmd.Flags().StringArrayVarP(&optArgs, "opt", "o", nil,
		"driver option (repeatable); of local: type=, device= or o=, as in mount(8)")
	cmd.Flags().StringArrayVar(&labelArgs, "label", nil, "set a label, KEY=VALUE (repeatable)")
	cmd.Flags().StringVar(&name, "name", "", "volume name (same as the VOLUME argument)")
	c.OnNode(cmd, &node)
	return cmd
}

func volumesOf(c *cli.Env, cmd *cobra.Command, node string, req *shoalv1.VolumeListRequest) (string, *shoalv1.VolumeListResponse, error) {
	id, err := c.NodeRef(cmd, node)
	if err != nil {
		return "", nil, err
	}
	resp, err := c.Node().VolumeList(rpc.OnNode(cmd.Context(), id), req)
	if err != nil {
		return "", nil, err
	}
	return id, resp, nil
}

func volumeInspect(c *cli.Env) *cobra.Command {
	var node string
	cmd := &cobra.Command{Use: "inspect VOLUME [VOLUME...]", Short: "Display detailed information on volumes", Example: "  shoal volume inspect data", Args: cli.AtLeast(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			_, resp, err := volumesOf(c, cmd, node, &shoalv1.VolumeListRequest{})
			if err != nil {
				return err
			}
			out := []volumeRow{}
			for _, a := range args {
				found := false
				for _, v := range resp.Volumes {
					if v.Name == a {
						out, found = append(out, toVolumeRow(v, resp.Node)), true
					}
				}
				if !found {
					return fmt.Errorf("no such volume: %s: see 'shoal volume ls'", a)
				}
			}
			return c.JSON(out)
		}}
	c.OnNode(cmd, &node)
	return cmd
}
