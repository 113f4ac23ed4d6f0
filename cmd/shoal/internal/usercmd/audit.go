package usercmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/moment"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/spec"
)

type entry = *shoalv1.AuditEntry

// entryJSON is the JSON form of an audit entry.
type entryJSON struct {
	ID     string    `json:"id"`
	Time   time.Time `json:"time"`
	User   string    `json:"user"`
	Source string    `json:"source"`
	Via    string    `json:"via"`
	Node   string    `json:"node"`
	Action string    `json:"action"`
	Object string    `json:"object"`
	Stack  string    `json:"stack"`
	Detail string    `json:"detail"`
	Result string    `json:"result"`
	Reason string    `json:"reason"`
}

func auditListing() *output.Listing[entry] {
	is := func(field func(entry) string) func(entry, string) bool {
		return func(e entry, v string) bool { return strings.EqualFold(field(e), v) }
	}
	column := func(head string, wide bool, field func(entry) string) output.Column[entry] {
		return output.Column[entry]{Head: head, Wide: wide, Text: func(e entry) string { return cmp.Or(field(e), "-") }}
	}
	return &output.Listing[entry]{
		ID: entry.GetId,
		JSON: func(e entry) (any, error) {
			return entryJSON{e.Id, view.Instant(e.AtMs), e.User, e.Source, e.Via, e.Node, e.Action, e.Object, e.Stack,
				e.Detail, e.Result, e.Reason}, nil
		},
		Filters: map[string]func(entry, string) bool{
			"user": is(entry.GetUser), "source": is(entry.GetSource), "via": is(entry.GetVia),
			"stack": is(entry.GetStack), "result": is(entry.GetResult),
			"action": func(e entry, v string) bool { return e.Action == v || slices.Contains(strings.Fields(e.Action), v) },
			"object": func(e entry, v string) bool { return e.Object == v || strings.HasPrefix(e.Object, v+".") },
		},
		Values: map[string][]string{"result": {spec.AuditOK, spec.AuditFailed, spec.AuditRefused, spec.AuditStarted}},
		Columns: []output.Column[entry]{
			column("TIME", false, func(e entry) string { return time.UnixMilli(e.AtMs).Format(time.DateTime) }),
			column("USER", false, entry.GetUser), column("SOURCE", false, entry.GetSource),
			column("VIA", true, entry.GetVia), column("ACTION", false, entry.GetAction),
			column("OBJECT", false, entry.GetObject), column("STACK", true, entry.GetStack),
			column("RESULT", false, entry.GetResult),
			column("DETAIL", false, func(e entry) string { return strings.Trim(e.Detail+"; "+e.Reason, "; ") }),
		},
	}
}

func audit(c *cli.Env) *cobra.Command {
	var since, until string
	l := auditListing()
	cmd := &cobra.Command{
		Use: "audit", Short: "Show who did what", Args: cli.Exactly(0),
		Long: fmt.Sprintf(`Audit lists each change, exec, cp, forwarded port and refusal, oldest first. The managers keep
%d entries. Users other than admins see their own entries, and those of their stacks.`, spec.MaxAuditEntries),
		Example: `  shoal audit --since 1h
  shoal audit --filter user=shop-team --filter result=refused
  shoal audit --filter action=exec -o json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			req := &shoalv1.ListAuditRequest{}
			for to, text := range map[*int64]string{&req.SinceMs: since, &req.UntilMs: until} {
				if text == "" {
					continue
				}
				at, err := moment.Parse(text, time.Now())
				if err != nil {
					return cli.UsageError(cmd, err)
				}
				*to = max(at.UnixMilli(), 1)
			}
			resp, err := c.Control().ListAudit(cmd.Context(), req)
			if err != nil {
				return err
			}
			return l.Print(c, cmd, resp.Entries)
		},
	}
	l.AddFlags(c, cmd)
	cmd.Flags().StringVar(&since, "since", "", "show entries from this time on, like 42m or 2026-01-02T13:23:37")
	cmd.Flags().StringVar(&until, "until", "", "show entries up to this time")
	return cmd
}
