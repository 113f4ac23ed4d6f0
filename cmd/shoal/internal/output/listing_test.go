package output

import (
	"bytes"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

func TestListing(t *testing.T) {
	type fish struct {
		id, name string
		labels   map[string]string
	}
	school := []fish{{"a1", "cod", map[string]string{"sea": "north", "big": ""}}, {"b2", "carp", map[string]string{"sea": "none"}}, {"c3", "eel", nil}}
	for _, k := range []struct{ args, want string }{
		{"", "ID  REAL NAME\na1  cod\nb2  carp\nc3  eel\n"},
		{"-o wide", "ID  REAL NAME  SEA\na1  cod        north\nb2  carp       none\nc3  eel        \n"},
		{"-q", "a1\nb2\nc3\n"},
		{"-q -f name=c", "a1\nb2\n"},
		{"-q -f name=o -f name=l", "a1\nc3\n"},
		{"-q -f label=sea", "a1\nb2\n"},
		{"-q -f label=sea=north -f label=big", "a1\n"},
		{"-q -f name=c -f label=sea=none", "b2\n"},
		{"-f colour=red", "error: filter \"colour=red\": want KEY=VALUE, with one of the keys name, label"},
		{"-f name", "error: filter \"name\": want KEY=VALUE"},
		{"--format {{.RealName}}:{{.ID}}", "cod:a1\ncarp:b2\neel:c3\n"},
		{"--format {{.Labels}}", "big=,sea=north\nsea=none\n\n"},
		{`--format table.{{.ID}}\t{{upper(.RealName)}}`, "error: --format"},
		{"--format {{.Colour}}", "error: --format"},
		{"--format {{", "error: --format"},
		{"--format table -f name=^c.*p$", "ID  REAL NAME\nb2  carp\n"},
		{"-q -f name=^ar", ""},
		{"-q -f name=+", ""}, // no regular expression, and no name's part
		{"--format json", "\"cod\"\n\"carp\"\n\"eel\"\n"},
		{"-o json -f name=eel", "[\n  \"eel\"\n]\n"},
		{"-o yaml", "error: output \"yaml\" is unknown"},
	} {
		var out, errs bytes.Buffer
		c := &cli.Env{Out: &out, Err: &errs}
		l := &Listing[fish]{
			ID: func(f fish) string { return f.id }, JSON: func(f fish) (any, error) { return f.name, nil }, Labels: func(f fish) map[string]string { return f.labels },
			Columns: []Column[fish]{{"ID", false, func(f fish) string { return f.id }}, {"REAL NAME", false, func(f fish) string { return f.name }},
				{"SEA", true, func(f fish) string { return f.labels["sea"] }}},
			Filters: map[string]func(fish, string) bool{"name": func(f fish, v string) bool { return NameMatches(f.name, v) }},
		}
		cmd := &cobra.Command{Use: "ls", SilenceErrors: true, SilenceUsage: true, RunE: func(cmd *cobra.Command, _ []string) error { return l.Print(c, cmd, school) }}
		l.AddFlags(c, cmd)
		cmd.SetArgs(strings.Fields(k.args))
		got := ""
		if err := cmd.Execute(); err != nil {
			got = "error: " + err.Error()
		} else {
			got = out.String()
		}
		if got != k.want && !(strings.HasPrefix(k.want, "error: ") && strings.HasPrefix(got, k.want)) {
			t.Errorf("ls %s:\n%swant\n%s", k.args, got, k.want)
		}
	}
	if got := field("VIRTUAL IP"); got != "VirtualIP" {
		t.Error(got)
	}
}

// TestFit: a table fits a terminal, on which a note goes on in further lines; for
// scripts nothing is shortened.
func TestFit(t *testing.T) {
	long := strings.Repeat("long-name-", 6)
	note := "the task's shim is gone: the machine was restarted, or someone killed it"
	make := func() [][]string {
		return [][]string{{"NAME", "NODE", "STATE", "ADDRESS", "NOTE"}, {long, "node1", "running", "10.0.1.3", note}, {"web.1", "node2", "failed", "10.0.1.4", ""}}
	}
	for _, width := range []int{80, 100, 150, 200} {
		rows := fit(make(), width, true)
		total := -2
		var said []string
		for i := range rows[0] {
			w := 0
			for _, r := range rows {
				w = max(w, len([]rune(r[i])))
			}
			total += w + 2
		}
		if total > width {
			t.Errorf("%d columns on a terminal of %d: %q", total, width, rows)
		}
		for _, r := range rows[1:] {
			said = append(said, strings.Fields(r[4])...)
		}
		if got := strings.Join(said, " "); got != note {
			t.Errorf("the note on %d columns: %q", width, got)
		}
		if width == 200 && (rows[1][0] != long || len(rows) != 3) {
			t.Errorf("on a wide terminal: %q", rows)
		}
	}
	if rows := fit(make(), 80, false); rows[1][0] != long || rows[1][4] != note {
		t.Errorf("for a script: %q", rows)
	}
	fit(make(), 10, true) // as narrow as it can be
	if got := wrap(strings.Repeat("x", 60)+" y", 26); len(got) != 3 || got[2] != strings.Repeat("x", 8)+" y" {
		t.Errorf("%q", got)
	}
}

// TestLabelsThatAreNotThere: a label that one thing has and another has not is no mistake
// in a template; a field that nothing has is.
func TestLabelsThatAreNotThere(t *testing.T) {
	v := docker.Object{"Spec": docker.Object{"Name": "web", "Labels": map[string]string{"a": "b"}}}
	for format, want := range map[string]string{
		"{{.Spec.Labels.a}}":                  "b",
		"{{.Spec.Name}}: {{.Spec.Labels.no}}": "web: <no value>",
		"{{index .Spec.Labels \"no\"}}.":      ".",
		"{{.Spec.Title}}":                     "",
		"{{.Labels.a}}":                       "",
	} {
		tmpl, err := NewTemplate(format)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := fill(tmpl, v); got != want && want != "" || (err != nil) != (want == "") {
			t.Errorf("%s: %q, %v; want %q", format, got, err, want)
		}
	}
}
