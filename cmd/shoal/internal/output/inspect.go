package output

import (
	"bytes"
	"fmt"
	"regexp"
	"strings"
	"text/template"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

// InspectFlags declares the flags that every inspect has.
func InspectFlags(c *cli.Env, cmd *cobra.Command) {
	cmd.Flags().StringP("format", "f", "", "format output with a Go template, like {{.Name}}, or json; fields are those of the JSON output or Docker's")
	c.OutputFlag(cmd, "json")
}

// Inspected prints what an inspect found, by its --format.
func Inspected[T any](c *cli.Env, cmd *cobra.Command, vs []T, docker func(i int) (docker.Object, error)) error {
	if format, _ := cmd.Flags().GetString("format"); format != "" {
		return Formatted(c, cmd, format, vs, docker)
	}
	return c.JSON(vs)
}

// Formatted prints each value by a template, or in the JSON form. If the template's fields are not those of the JSON
// form, it is tried on Docker's form, unless docker is nil.
func Formatted[T any](c *cli.Env, cmd *cobra.Command, format string, vs []T, docker func(i int) (docker.Object, error)) error {
	if format == "json" {
		for _, v := range vs {
			if err := c.JSONLine(v); err != nil {
				return err
			}
		}
		return nil
	}
	t, err := NewTemplate(strings.NewReplacer(`\t`, "\t", `\n`, "\n").Replace(format))
	if err != nil {
		return cli.UsageError(cmd, err)
	}
	for i, v := range vs {
		text, err := fill(t, v)
		if err != nil && docker != nil {
			d, derr := docker(i)
			if derr != nil {
				return derr
			}
			if of, derr := fill(t, d); derr == nil {
				text, err = of, nil
			}
		}
		if err != nil {
			return cli.UsageError(cmd, fmt.Errorf("--format %q: %w", format, err))
		}
		fmt.Fprintln(c.Data(), text)
	}
	return nil
}

// noLabel is the error of a label, or an option, that a thing does not have: one may have it
// and the next not, which is no mistake in a template as the name of no field is.
var noLabel = regexp.MustCompile(`at <[^>]*\.(?:Labels|Options)\.([^.>]+)>: map has no entry for key "([^"]+)"`)

// fill executes a template. A label that is not there is "<no value>", as Docker shows it.
func fill(t *template.Template, v any) (string, error) {
	var b bytes.Buffer
	err := t.Execute(&b, v)
	if err == nil {
		return b.String(), nil
	}
	if m := noLabel.FindStringSubmatch(err.Error()); m == nil || m[1] != m[2] {
		return "", err
	}
	if t, err = t.Clone(); err != nil {
		return "", err
	}
	b.Reset()
	err = t.Option("missingkey=default").Execute(&b, v)
	return b.String(), err
}
