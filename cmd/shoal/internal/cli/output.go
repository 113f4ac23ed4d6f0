package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/printable"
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

// Table writes rows with aligned columns, each on one line.
func (c *Env) Table(rows [][]string) {
	w := tabwriter.NewWriter(Raw(c.Out), 0, 8, 2, ' ', 0)
	for _, r := range rows {
		for i, cell := range r {
			if i > 0 {
				fmt.Fprint(w, "\t")
			}
			fmt.Fprint(w, printable.Line(cell))
		}
		fmt.Fprintln(w)
	}
	w.Flush()
}

// JSON writes a value as indented JSON.
func (c *Env) JSON(v any) error { return c.writeJSON(v, "  ") }

// JSONLine writes a value as JSON on one line, for streams.
func (c *Env) JSONLine(v any) error { return c.writeJSON(v, "") }

func (c *Env) writeJSON(v any, indent string) error {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetIndent("", indent)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return err
	}
	// In valid UTF-8, what the encoder has left gets an escape that JSON has too.
	_, err := Paragraphs(c.Out).Write(bytes.ToValidUTF8(b.Bytes(), []byte("\ufffd")))
	return err
}

// Warn prints what nodes can't do for a service or task that is otherwise as wanted.
func (c *Env) Warn(faults []*shoalv1.NodeFault) {
	for _, f := range faults {
		fmt.Fprintf(c.Err, "warning: %s: %s\n", f.Node, f.Message)
	}
}
