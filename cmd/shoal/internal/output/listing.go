package output

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/internal/base/printable"
)

// Listing holds what every ls shares: a table, -o json or wide, -q, --filter and --format, as Docker has them.
type Listing[T any] struct {
	Columns []Column[T]
	ID      func(T) string
	JSON    func(T) (any, error)
	// filters match one value of a --filter key. Of one key any value may
	// match, but labels must all.
	Filters map[string]func(v T, value string) bool
	Labels  func(T) map[string]string
	Values  map[string][]string       // all that a filter's value can be, where that is known
	Fields  map[string]func(T) string // further ones of --format: Docker's names

	quiet  bool
	Whole  bool // nothing is shortened
	Want   []string
	format string
}

// Column describes one column of a Listing.
type Column[T any] struct {
	Head string // also the field of --format, in Docker's spelling, without spaces
	Wide bool
	Text func(T) string
}

// AddFlags declares the listing's flags on a command.
func (l *Listing[T]) AddFlags(c *cli.Env, cmd *cobra.Command) {
	keys := slices.Sorted(maps.Keys(l.Filters))
	if l.Labels != nil {
		keys = append(keys, "label")
	}
	cmd.Flags().BoolVarP(&l.quiet, "quiet", "q", false, "only display IDs")
	cmd.Flags().BoolVar(&l.Whole, "no-trunc", false, "don't truncate output")
	cmd.Flags().StringArrayVarP(&l.Want, "filter", "f", nil, "filter output, KEY=VALUE (repeatable); keys: "+strings.Join(keys, ", "))
	var fields []string
	for _, col := range l.Columns {
		fields = append(fields, field(col.Head))
	}
	fields = append(fields, slices.Sorted(maps.Keys(l.Fields))...)
	cmd.Flags().StringVar(&l.format, "format", "", "format output with a Go template; fields: ."+strings.Join(fields, ", .")+"; or json")
	CompleteFilter(cmd, keys, func(key string) ([]string, bool) {
		if key == "node" {
			m, err := c.NodeNames(cmd.Context())
			return slices.Sorted(maps.Values(m)), err == nil
		}
		if key == "network" {
			m, err := c.NetworkNames(cmd.Context())
			return slices.Sorted(maps.Values(m)), err == nil
		}
		if key == "service" {
			m, err := c.ServiceNames(cmd.Context())
			return slices.Sorted(maps.Values(m)), err == nil
		}
		v, ok := l.Values[key]
		return v, ok
	})
	c.OutputFlag(cmd, "json", "wide")
}

// Pick shows the named columns, in that order, and the others only with -o wide. A name may be that of a field.
func (l *Listing[T]) Pick(heads ...string) {
	var first []Column[T]
	for _, h := range heads {
		i := slices.IndexFunc(l.Columns, func(c Column[T]) bool { return c.Head == h })
		if i < 0 {
			first = append(first, Column[T]{h, false, l.Fields[field(h)]})
			continue
		}
		first = append(first, Column[T]{h, false, l.Columns[i].Text})
		l.Columns = slices.Delete(l.Columns, i, i+1)
	}
	for i := range l.Columns {
		l.Columns[i].Wide = true
	}
	l.Columns = append(first, l.Columns...)
}

// IsTable reports whether Print shows a table for people.
func (l *Listing[T]) IsTable(c *cli.Env) bool {
	return c.Output != "json" && !l.quiet && (l.format == "" || l.format == "table")
}

// Print prints the values that match the filters.
func (l *Listing[T]) Print(c *cli.Env, cmd *cobra.Command, all []T) error {
	vs, err := l.filtered(cmd, all)
	if err != nil {
		return err
	}
	switch {
	case c.Output == "json":
		js, err := convert.EachOrError(vs, l.JSON)
		if err != nil {
			return err
		}
		return c.JSON(js)
	case l.quiet:
		for _, v := range vs {
			fmt.Fprintln(c.Out, l.ID(v))
		}
		return nil
	case l.format == "json":
		for _, v := range vs {
			j, err := l.JSON(v)
			if err != nil {
				return err
			}
			b, err := json.Marshal(j)
			if err != nil {
				return err
			}
			fmt.Fprintf(c.Out, "%s\n", b)
		}
		return nil
	case l.format != "" && l.format != "table":
		return l.template(c, cmd, vs)
	}
	var rows [][]string
	var head []string
	for _, col := range l.Columns {
		if !col.Wide || c.Output == "wide" {
			head = append(head, col.Head)
		}
	}
	rows = append(rows, head)
	for _, v := range vs {
		var row []string
		for _, col := range l.Columns {
			if !col.Wide || c.Output == "wide" {
				row = append(row, printable.Line(col.Text(v))) // before fit measures it
			}
		}
		rows = append(rows, row)
	}
	if c.Output != "wide" {
		width, terminal := c.Width()
		rows = fit(rows, width, terminal)
	}
	c.Table(rows)
	return nil
}
