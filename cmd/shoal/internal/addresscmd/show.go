package addresscmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// JSON is the JSON form of a floating address. It names nodes and services.
type JSON struct {
	spec.Address

	Created   time.Time         `json:"created"`
	Holders   []string          `json:"holders"`
	Standbys  []string          `json:"standbys"`
	Obstacles map[string]string `json:"obstacles"` // by node
	Services  []string          `json:"services"`
}

// ToJSON returns the JSON form of an address.
func ToJSON(w *shoalv1.Address) (JSON, error) {
	a, err := api.ToAddress(w)
	s := w.GetStatus()
	out := JSON{
		Address: a, Created: view.Instant(a.Created), Holders: append([]string{}, s.GetHolders()...),
		Standbys: append([]string{}, s.GetStandbys()...), Services: append([]string{}, s.GetServices()...),
		Obstacles: map[string]string{},
	}
	for _, o := range s.GetObstacles() {
		out.Obstacles[o.GetNode()] = o.GetWhy()
	}
	return out, err
}

// some returns the first names of a list for a table.
func some(names []string) string {
	const most = 3
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ","), len(names)-most)
	}
	return cmp.Or(strings.Join(names, ","), "-")
}

// trouble returns why an address has no holder, or none to take over.
func trouble(a *shoalv1.Address) string {
	s := a.GetStatus()
	if len(s.GetHolders()) > 0 && len(s.GetHolders())+len(s.GetStandbys()) > 1 || len(s.GetObstacles()) == 0 {
		return ""
	}
	return client.Obstacles(a)
}

func list(c *cli.Env) *cobra.Command {
	type address = *shoalv1.Address
	l := &output.Listing[address]{
		ID:     address.GetId,
		JSON:   func(a address) (any, error) { return ToJSON(a) },
		Labels: address.GetLabels,
		Columns: []output.Column[address]{
			{Head: "ID", Text: address.GetId},
			{Head: "NAME", Text: address.GetName},
			{Head: "ADDRESS", Text: func(a address) string { return strings.Join(a.GetAddrs(), ",") }},
			{Head: "ANNOUNCE", Text: address.GetAnnounce},
			{Head: "HOLDER", Text: func(a address) string { return some(a.GetStatus().GetHolders()) }},
			{Head: "STANDBY", Text: func(a address) string { return some(a.GetStatus().GetStandbys()) }},
			{Head: "SERVICES", Wide: true, Text: func(a address) string { return some(a.GetStatus().GetServices()) }},
			{Head: "CONSTRAINTS", Wide: true, Text: func(a address) string { return some(a.GetConstraints()) }},
			{Head: "LABELS", Wide: true, Text: func(a address) string { return output.Labels(a.GetLabels()) }},
			{Head: "ERROR", Text: trouble},
		},
		Filters: map[string]func(address, string) bool{
			"id":       func(a address, v string) bool { return strings.HasPrefix(a.GetId(), v) },
			"name":     func(a address, v string) bool { return output.NameMatches(a.GetName(), v) },
			"announce": func(a address, v string) bool { return a.GetAnnounce() == v },
			"node":     func(a address, v string) bool { return slices.Contains(a.GetStatus().GetHolders(), v) },
		},
		Values: map[string][]string{"announce": {spec.AnnounceARP, spec.AnnounceRoute, spec.AnnounceCommand}},
	}
	cmd := &cobra.Command{
		Use: "ls", Short: "List floating addresses", Aliases: []string{"list"}, Args: cli.Exactly(0),
		Example: "  shoal address ls\n  shoal address ls --filter name=public --format '{{.Holder}}'",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := c.Addresses(cmd.Context())
			if err != nil {
				return err
			}
			return l.Print(c, cmd, all)
		},
	}
	l.AddFlags(c, cmd)
	return cmd
}

func inspect(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "inspect ADDRESS [ADDRESS...]", Short: "Display detailed information on floating addresses",
		Args: cli.AtLeast(1), ValidArgsFunction: names(c),
		Example: "  shoal address inspect --format '{{.Holders}}' public",
		RunE: func(cmd *cobra.Command, args []string) error {
			found, err := c.Addresses(cmd.Context(), args...)
			if err != nil {
				return err
			}
			out := make([]JSON, len(found))
			for i, a := range found {
				if out[i], err = ToJSON(a); err != nil {
					return err
				}
			}
			return output.Inspected(c, cmd, out, nil)
		},
	}
	output.InspectFlags(c, cmd)
	return cmd
}
