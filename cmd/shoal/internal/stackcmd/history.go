package stackcmd

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/spec"
)

// deployJSON is the JSON form of a deploy.
type deployJSON struct {
	Number    int32             `json:"number"`
	Kind      string            `json:"kind"`
	To        int32             `json:"to,omitempty"`
	Author    string            `json:"author"`
	Time      time.Time         `json:"time"`
	Ended     time.Time         `json:"ended,omitzero"`
	Outcome   string            `json:"outcome"`
	Recovered bool              `json:"recovered,omitempty"`
	Reason    string            `json:"reason,omitempty"`
	Changed   []string          `json:"changed"`
	Images    map[string]string `json:"images"`
}

func outcomeOf(d *shoalv1.Deploy) string {
	if d.GetRecovered() {
		return d.GetOutcome() + ", ran well later"
	}
	return d.GetOutcome()
}

func kindOf(d *shoalv1.Deploy) string {
	if d.GetKind() == spec.DeployRollback {
		return fmt.Sprintf("rollback to %d", d.GetTo())
	}
	return d.GetKind()
}

func stackHistory(c *cli.Env) *cobra.Command {
	type deploy = *shoalv1.Deploy
	number := func(d deploy) string { return strconv.Itoa(int(d.GetNumber())) }
	l := &output.Listing[deploy]{
		ID: number,
		JSON: func(d deploy) (any, error) {
			return deployJSON{
				d.GetNumber(), d.GetKind(), d.GetTo(), d.GetAuthor(), view.Instant(d.GetBeganMs()), view.Instant(d.GetEndedMs()),
				d.GetOutcome(), d.GetRecovered(), d.GetReason(), append([]string{}, d.GetChanged()...), d.GetImages(),
			}, nil
		},
		Columns: []output.Column[deploy]{
			{Head: "NUMBER", Text: number},
			{Head: "KIND", Text: kindOf},
			{Head: "CREATED", Text: func(d deploy) string { return output.Ago(d.GetBeganMs()) }},
			{Head: "AUTHOR", Text: func(d deploy) string { return cmp.Or(d.GetAuthor(), "-") }},
			{Head: "OUTCOME", Text: outcomeOf},
			{Head: "CHANGED", Text: func(d deploy) string { return cmp.Or(spec.Few(d.GetChanged()), "-") }},
			{Head: "REASON", Text: func(d deploy) string { return cmp.Or(prose.Short(d.GetReason()), "-") }},
		},
		Filters: map[string]func(deploy, string) bool{"outcome": func(d deploy, v string) bool { return d.GetOutcome() == v }},
	}
	cmd := &cobra.Command{
		Use: "history [flags] STACK", Short: "List the last deploys of a stack, the oldest first", Args: cli.Exactly(1),
		Example: "  shoal stack history shop\n  shoal stack history -o json shop", ValidArgsFunction: completeStacks(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			resp, err := c.Control().ListDeploys(cmd.Context(), &shoalv1.ListDeploysRequest{Stack: args[0]})
			if err == nil && len(resp.GetDeploys()) == 0 {
				_, err = servicesOfStack(cmd.Context(), c, args[0])
			}
			if err != nil {
				return err
			}
			return l.Print(c, cmd, resp.GetDeploys())
		},
	}
	l.AddFlags(c, cmd)
	return cmd
}
