package cli

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// OutputFlag declares -o on a command, with the allowed values.
func (c *Env) OutputFlag(cmd *cobra.Command, allowed ...string) {
	cmd.Flags().StringVarP(&c.Output, "output", "o", "", "output: "+strings.Join(allowed, " or "))
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(allowed, cobra.ShellCompDirectiveNoFileComp))
	pre := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if c.Output != "" && !slices.Contains(allowed, c.Output) {
			return UsageError(cmd, fmt.Errorf("output %q is unknown: use %s", c.Output, strings.Join(allowed, " or ")))
		}
		if pre != nil {
			return pre(cmd, args)
		}
		return nil
	}
}

// Table writes rows with aligned columns.
func (c *Env) Table(rows [][]string) {
	w := tabwriter.NewWriter(c.Out, 0, 8, 2, ' ', 0)
	for _, r := range rows {
		for i, cell := range r {
			if i > 0 {
				fmt.Fprint(w, "\t")
			}
			fmt.Fprint(w, cell)
		}
		fmt.Fprintln(w)
	}
	w.Flush()
}

// JSON writes a value as indented JSON.
func (c *Env) JSON(v any) error {
	e := json.NewEncoder(c.Out)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// JSONLine writes a value as JSON on one line, for streams.
func (c *Env) JSONLine(v any) error {
	e := json.NewEncoder(c.Out)
	e.SetEscapeHTML(false)
	return e.Encode(v)
}

// Warn prints what nodes can't do for a service or task that is otherwise as wanted.
func (c *Env) Warn(faults []*shoalv1.NodeFault) {
	for _, f := range faults {
		fmt.Fprintf(c.Err, "warning: %s: %s\n", f.Node, f.Message)
	}
}
