package clustercmd

import (
	"context"
	"fmt"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/internal/feature/docker"
	"github.com/shoalnet/shoal/internal/kernel/machine"
)

// versionJSON is the JSON form of version.
type versionJSON struct {
	Version string `json:"version"`
	Go      string `json:"go"`
	Arch    string `json:"arch"`
}

func versionCmd(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "version", Short: "Show the version", Args: cli.Exactly(0),
		Example: `  shoal version
  shoal version --format '{{.Server.Version}}'      # the agent's version`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			v := versionJSON{c.Version, runtime.Version(), runtime.GOARCH}
			if format, _ := cmd.Flags().GetString("format"); format != "" {
				return output.Formatted(c, cmd, format, []versionJSON{v}, func(int) (docker.Object, error) { return dockerVersion(cmd.Context(), c, v, format) })
			}
			if c.Output == "json" {
				return c.JSON(v)
			}
			fmt.Fprintf(c.Out, "shoal %s (%s, %s/%s)\n", v.Version, v.Go, runtime.GOOS, v.Arch)
			return nil
		}}
	output.InspectFlags(c, cmd)
	return cmd
}

// dockerVersion has the fields of docker version. Of the server only who names it is
// told, as the client's version is there without an agent too.
func dockerVersion(ctx context.Context, c *cli.Env, v versionJSON, format string) (docker.Object, error) {
	of := func(version, system string, m *shoalv1.Machine) docker.Object {
		return docker.Object{"Version": version, "APIVersion": "v1", "ApiVersion": "v1", "GoVersion": v.Go, "Os": system, "Arch": m.Arch, "KernelVersion": m.Kernel}
	}
	out := docker.Object{"Client": of(v.Version, runtime.GOOS, machine.Describe())}
	if strings.Contains(format, ".Server") {
		resp, err := c.Local().Info(ctx, &shoalv1.InfoRequest{})
		if err != nil {
			return nil, err
		}
		out["Server"] = of(resp.Version, "linux", machineOf(resp))
	}
	return out, nil
}
