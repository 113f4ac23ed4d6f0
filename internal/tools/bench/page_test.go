package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestPage checks that docs/reference/performance.md is what the template and the saved results give.
func TestPage(t *testing.T) {
	runs, err := readResults("results")
	if err != nil {
		t.Fatal(err)
	}
	page, err := render(pageTemplate, runs)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"performance.md": page, plotPath: plot(verdicts(runs))} {
		if got, err := os.ReadFile("../../../docs/reference/" + path); err != nil || string(got) != want {
			t.Errorf("docs/reference/%s is not what page.md and results give: edit page.md, and run 'make bench RUNS=page': %v", path, err)
		}
	}
}

func TestVerdicts(t *testing.T) {
	got := verdicts(map[string]string{
		"overlay":  "command\n\n| " + toDocker + " | latency |\n|---|---|\n| as on Linux 6.1, with network policy | 1.25 (1.10 to 1.40) |\n",
		"volumes":  "| 2 GB | s | to `tar \\| tar` |\n|---|---|---|\n| `tar \\| tar` | 4 | 1.00 |\n| `shoal volume move` | 16 | 4.00 |\n",
		"failover": "| without | median, s | to Shoal |\n|---|---|---|\n| Shoal | 0.4 | 1.00 |\n| keepalived, `advert_int 1` | 3 | 8.00 |\n",
		"routes":   "| connections | proxy | requests per CPU second |\n|---|---|---|\n| HTTP/1.1, open | Shoal | 9 |\n",
	})
	want := []verdict{{"as on Linux 6.1, with network policy: latency", "Docker's overlay", 1.25},
		{"failover of an address", "keepalived", 8}, {"move of a volume", "tar", 0.25}}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestRender(t *testing.T) {
	runs := results{
		"one": "`make bench RUNS=one`, Monday\n\n" +
			"| streams | Gbit/s | ratio | µs | ratio |\n|---|---|---|---|---|\n" +
			"| `tar \\| tar` | 4 |  | 10 |  |\n| mesh 1.0 | 2 | 0.50 (0.40 to 0.60) | 30 | 3.00 |\n\nIt takes 1 ms.\n",
		"two": "`make bench RUNS=two`, Monday\n\n| memory | MB |\n|---|---|\n| mesh 1.0 | 7 |\n",
		"vm": "`make bench RUNS=vm`, Friday\n\n| Linux 6.1, speed | a | b |\n|---|---|---|\n| Redis | 1 | 2 |\n\n" +
			"| Linux 6.1, delay | b |\n|---|---|\n| Redis | 9 |\n\n| Linux 6.12, speed | a | b |\n|---|---|---|\n| Redis | 3 | 4 |\n",
		"three": "`make bench RUNS=three ROUNDS=5`, Friday\n",
	}
	for _, c := range []struct{ name, text, want, err string }{
		{name: "a whole table", text: `{{table "two" "mem"}}`, want: "| memory | MB |\n|---|---|\n| mesh 1.0 | 7 |"},
		{name: "repeated headings", text: `{{table "one" "streams" | rows "mesh" | columns "ratio = speed; ratio = delay" | title "times"}}`,
			want: "| times | speed | delay |\n|---|---|---|\n| mesh 1.0 | 0.50 | 3.00 |"},
		{name: "a peer that wasn't measured", text: `{{table "one" "streams" | rows "Traefik; ` + "`tar" + `" | columns "µs"}}`,
			want: "| streams | µs |\n|---|---|\n| `tar \\| tar` | 10 |"},
		{name: "two tables", text: `{{table "one" "streams" | columns "µs" | beside (table "two" "memory")}}`,
			want: "| streams | µs | MB |\n|---|---|---|\n| `tar \\| tar` | 10 |  |\n| mesh 1.0 | 30 | 7 |"},
		{name: "two kernels", text: `{{kernels "vm" "speed" "b" | title "load"}}`,
			want: "| load | Linux 6.1 | Linux 6.12 |\n|---|---|---|\n| Redis | 2 | 4 |"},
		{name: "no kernel", text: `{{kernels "vm" "size" "b"}}`, err: "RUNS=vm"},
		{name: "a paragraph", text: `{{paragraph "one" "It"}}`, want: "It takes 1 ms."},
		{name: "conditions", text: `{{conditions}}`, want: "- `one`, `two`: Monday\n- `three ROUNDS=5`, `vm`: Friday"},
		{name: "no run", text: `{{table "four" "streams"}}`, err: "RUNS=four"},
		{name: "no table", text: `{{table "two" "streams"}}`, err: "RUNS=two"},
		{name: "no row", text: `{{table "two" "memory" | rows "Traefik"}}`, err: "Traefik"},
		{name: "no column", text: `{{table "two" "memory" | columns "GB"}}`, err: "GB"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := render(c.text, runs)
			if c.err != "" {
				if err == nil || !strings.Contains(err.Error(), c.err) {
					t.Errorf("got the error %v, want one with %q", err, c.err)
				}
			} else if err != nil || got != c.want {
				t.Errorf("got %v and\n%s\nwant\n%s", err, got, c.want)
			}
		})
	}
}
