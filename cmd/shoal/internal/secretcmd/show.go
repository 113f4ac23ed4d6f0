package secretcmd

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/complete"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/spec"
)

// blobJSON is a secret or a config in JSON, with Docker's fields.
type blobJSON struct {
	ID        string    `json:"ID"`
	Version   versionOf `json:"Version"`
	CreatedAt time.Time `json:"CreatedAt"`
	UpdatedAt time.Time `json:"UpdatedAt"`
	Spec      blobSpec  `json:"Spec"`
}

type versionOf struct {
	Index uint64 `json:"Index"`
}

type blobSpec struct {
	Name   string            `json:"Name"`
	Labels map[string]string `json:"Labels"`
	Data   []byte            `json:"Data,omitempty"` // of a config; base64 in JSON, as in Docker

	Templating *driverOf `json:"Templating,omitempty"`
}

type driverOf struct {
	Name string `json:"Name"`
}

// ToJSON returns the JSON form of a secret or config.
func ToJSON(b *shoalv1.Blob) (any, error) {
	out := blobJSON{ID: b.Id, Version: versionOf{b.Version}, CreatedAt: view.Instant(b.CreatedMs), UpdatedAt: view.Instant(b.UpdatedMs), Spec: blobSpec{Name: b.Name, Labels: b.Labels, Data: b.Data}}
	if b.Templating != "" {
		out.Spec.Templating = &driverOf{b.Templating}
	}
	if out.Spec.Labels == nil {
		out.Spec.Labels = map[string]string{}
	}
	return out, nil
}

func blobLs(c *cli.Env, k spec.BlobKind) *cobra.Command {
	type blob = *shoalv1.Blob
	l := &output.Listing[blob]{
		ID: func(b blob) string { return b.Id }, JSON: ToJSON, Labels: func(b blob) map[string]string { return b.Labels },
		Columns: []output.Column[blob]{
			{Head: "ID", Text: func(b blob) string { return b.Id }},
			{Head: "NAME", Text: func(b blob) string { return b.Name }},
			{Head: "CREATED", Text: func(b blob) string { return output.Ago(b.CreatedMs) }},
			{Head: "UPDATED", Text: func(b blob) string { return output.Ago(b.UpdatedMs) }},
			{Head: "LABELS", Wide: true, Text: func(b blob) string { return output.Labels(b.Labels) }},
		},
		Filters: map[string]func(blob, string) bool{
			"id":   func(b blob, v string) bool { return strings.HasPrefix(b.Id, v) },
			"name": func(b blob, v string) bool { return output.NameMatches(b.Name, v) },
		},
		Fields: map[string]func(blob) string{"CreatedAt": func(b blob) string { return output.Ago(b.CreatedMs) }, "UpdatedAt": func(b blob) string { return output.Ago(b.UpdatedMs) }},
	}
	cmd := &cobra.Command{Use: "ls", Short: fmt.Sprintf("List %ss", k), Aliases: []string{"list"}, Args: cli.Exactly(0), Example: fmt.Sprintf("  shoal %s ls\n  shoal %s ls -f label=tier=front -q", k, k),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var bs []*shoalv1.Blob
			var err error
			if c.Output == "json" || cmd.Flags().Changed("format") { // which show the data
				bs, err = Find(c, cmd, k)
			} else {
				bs, err = blobNames(c, cmd, k)
			}
			if err != nil {
				return err
			}
			return l.Print(c, cmd, bs)
		}}
	l.AddFlags(c, cmd)
	return cmd
}

func blobInspect(c *cli.Env, k spec.BlobKind) *cobra.Command {
	var pretty bool
	cmd := &cobra.Command{Use: "inspect NAME [NAME...]", Short: fmt.Sprintf("Display detailed information on %ss", k), Args: cli.AtLeast(1), Example: fmt.Sprintf("  shoal %s inspect NAME\n  shoal %s inspect --pretty NAME", k, k),
		ValidArgsFunction: complete.Blobs(c.API, k),
		RunE: func(cmd *cobra.Command, args []string) error {
			bs, err := Find(c, cmd, k, args...)
			if err != nil {
				return err
			}
			if pretty {
				for _, b := range bs {
					fmt.Fprintf(cli.Paragraphs(c.Out), "ID:\t\t\t%s\nName:\t\t\t%s\n", b.Id, b.Name)
					if len(b.Labels) > 0 {
						fmt.Fprintln(c.Out, "Labels:")
					}
					for _, l := range slices.Sorted(maps.Keys(b.Labels)) {
						fmt.Fprintf(c.Out, " - %s=%s\n", l, b.Labels[l])
					}
					fmt.Fprintf(cli.Paragraphs(c.Out), "Created at:\t\t%s\nUpdated at:\t\t%s\n", output.CreatedAt(b.CreatedMs), output.CreatedAt(b.UpdatedMs))
					if k == spec.KindConfig {
						fmt.Fprintf(cli.Paragraphs(c.Out), "Data:\n%s\n", b.Data)
					}
				}
				return nil
			}
			js, err := convert.EachOrError(bs, ToJSON)
			if err != nil {
				return err
			}
			return output.Inspected(c, cmd, js, nil)
		}}
	output.InspectFlags(c, cmd)
	cmd.Flags().BoolVar(&pretty, "pretty", false, "print the information in a human friendly format")
	return cmd
}
