package clustercmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
)

// doctorWait is how long doctor waits for the agent: it is asked where something hangs.
var doctorWait = 20 * time.Second

func doctorCmd(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Find problems on this node, and how to fix them",
		Long: `Doctor checks this node. Each line has the result (problem, warning or ok), the name of
the check, the effect, and the command that fixes it. Problems come first. Lines that
begin with "so" are effects of the line above them. The exit status is 1 if there is a
problem.

-o wide lists all effects, and every kernel object that Shoal manages.`,
		Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), doctorWait)
			defer cancel()
			resp, err := c.Local().Doctor(ctx, &shoalv1.DoctorRequest{})
			if ctx.Err() == context.DeadlineExceeded && err != nil {
				return fmt.Errorf("the agent at %s timed out after %s: it hangs or is overloaded. Restart it with 'systemctl restart shoal' (tasks continue); its log is in 'journalctl -u shoal'", c.API().Socket, doctorWait)
			}
			if err != nil {
				return err
			}
			bad := false
			for _, ch := range resp.Checks {
				bad = bad || ch.Status == "error"
			}
			if c.Output == "json" {
				checks, _ := convert.EachOrError(resp.Checks, func(ch *shoalv1.DoctorResponse_Check) (map[string]string, error) {
					out := map[string]string{"name": ch.Name, "status": ch.Status, "message": ch.Message, "hint": ch.Hint,
						"code": ch.GetCause().GetCode()}
					if i := int(ch.GetFollows()); i > 0 && i <= len(resp.GetChecks()) {
						out["follows"] = resp.GetChecks()[i-1].GetName()
					}
					return out, nil
				})
				objects, _ := convert.EachOrError(resp.Objects, func(o *shoalv1.DoctorResponse_Object) (map[string]any, error) {
					return map[string]any{"reconciler": o.Reconciler, "object": o.Object, "phase": o.Phase, "op": o.Op, "since": view.Instant(o.SinceMs), "error": o.Error, "tries": o.Tries}, nil
				})
				if err := c.JSON(map[string]any{"checks": checks, "objects": objects}); err != nil {
					return err
				}
			} else {
				printChecks(c.Out, resp, c.Output == "wide")
			}
			if bad {
				return &cli.ExitError{Code: 1}
			}
			return nil
		},
	}
	c.OutputFlag(cmd, "json", "wide")
	return cmd
}

// checkWord returns the word that people read for a check's status.
func checkWord(status string) string {
	switch status {
	case "error":
		return "problem"
	case "warn":
		return "warning"
	}
	return status
}
