package output

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"strings"
	"text/template"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/spec"
)

// field is a column's name in a template: "VIRTUAL IP" → "VirtualIP".
func field(head string) string {
	var b strings.Builder
	for _, w := range strings.Fields(head) {
		if len(w) <= 3 && w != "AGE" {
			b.WriteString(w)
		} else {
			b.WriteString(w[:1] + strings.ToLower(w[1:]))
		}
	}
	return b.String()
}

// template shows each by a template; one that begins with "table " gets a
// heading, as in Docker.
func (l *Listing[T]) template(c *cli.Env, cmd *cobra.Command, vs []T) error {
	text, table := strings.CutPrefix(l.format, "table ")
	text = strings.NewReplacer(`\t`, "\t", `\n`, "\n").Replace(text)
	t, err := NewTemplate(text)
	if err != nil {
		return cli.UsageError(cmd, err)
	}
	line := func(m Row) ([]string, error) {
		var b bytes.Buffer
		if err := t.Execute(&b, m); err != nil {
			return nil, cli.UsageError(cmd, fmt.Errorf("--format %q: %w", l.format, err))
		}
		return strings.Split(b.String(), "\t"), nil
	}
	var rows [][]string
	cell := func(text string) string { return text }
	if table {
		cell = printable.Line // a tab would begin another column
		m := Row{"Labels": "LABELS"}
		for f := range l.Fields {
			m[f] = strings.ToUpper(f)
		}
		for _, col := range l.Columns {
			m[field(col.Head)] = col.Head
		}
		head, err := line(m)
		if err != nil {
			return err
		}
		rows = append(rows, head)
	}
	for _, v := range vs {
		m := Row{}
		for f, text := range l.Fields {
			m[f] = cell(text(v))
		}
		for _, col := range l.Columns {
			m[field(col.Head)] = cell(col.Text(v))
		}
		if l.Labels != nil {
			m["Labels"], m[labelsOf] = cell(Labels(l.Labels(v))), l.Labels(v)
		}
		row, err := line(m)
		if err != nil {
			return err
		}
		if rows = append(rows, row); !table {
			fmt.Fprintln(c.Data(), strings.Join(row, "\t"))
		}
	}
	if table {
		c.Table(rows)
	}
	return nil
}

// Row holds what a template sees of one object.
type Row map[string]any

// labelsOf is where a row keeps its labels for Label.
const labelsOf = ""

// Label is one label's value, as in Docker: {{.Label "tier"}}.
func (r Row) Label(key string) string {
	m, _ := r[labelsOf].(map[string]string)
	return spec.Raw(m[spec.Text(key)])
}

// NewTemplate parses a --format, with Docker's functions.
func NewTemplate(text string) (*template.Template, error) {
	t, err := template.New("format").Option("missingkey=error").Funcs(template.FuncMap{
		"json": func(v any) (string, error) {
			if r, ok := v.(Row); ok {
				r = maps.Clone(r)
				delete(r, labelsOf)
				v = r
			}
			var b bytes.Buffer
			e := json.NewEncoder(&b)
			e.SetEscapeHTML(false)
			err := e.Encode(v)
			return strings.TrimSuffix(b.String(), "\n"), err
		},
		"upper": strings.ToUpper, "lower": strings.ToLower, "join": strings.Join, "split": strings.Split, "println": fmt.Sprintln,
	}).Parse(text)
	if err != nil {
		return nil, fmt.Errorf("--format: %w", err)
	}
	return t, nil
}
