package main

import (
	"path/filepath"
	"slices"
	"testing"
)

func TestRegressions(t *testing.T) {
	table := func(kernel, rows string) string {
		return "\n\n| Linux " + kernel + ", thousand instructions | a new connection | Swarm ÷ this | a UDP request | Swarm ÷ this |\n" +
			"|---|---|---|---|---|\n" + rows
	}
	const streams = "\n\n| Linux 6.1, streams | Gbit/s |\n|---|---|\n| Shoal | "
	release := results{"swarm": "command" + streams + "1 |" +
		table("6.1", "| virtual IP: Swarm | 500 | 1.00 | 100 | 1.00 |\n| virtual IP: Shoal | 300 | 1.67 | 50 | 2.00 |") +
		table("6.12", "| virtual IP: Shoal | 200 | 2.50 | 50 | 2.00 |\n")}
	now := results{"swarm": "command" + streams + "2 |" +
		table("6.1", "| virtual IP: Swarm | 900 | 1.00 | 200 | 1.00 |\n| virtual IP: Shoal | 305 | 2.95 | 51.5 | 3.88 |") +
		table("6.12", "| virtual IP: Shoal | 250 | 2.50 | 40 | 2.00 |\n| a new way: Shoal | 999 | 1.00 | 999 | 1.00 |\n")}
	want := []string{
		"swarm: Linux 6.1, virtual IP: Shoal, a UDP request: 51.5 thousand instructions, 3.0 % above the last release's 50",
		"swarm: Linux 6.12, virtual IP: Shoal, a new connection: 250 thousand instructions, 25.0 % above the last release's 200",
	}
	if got := regressions(now, release); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestReleaseCounts checks that no count of the last release escapes the comparison by a new name.
func TestReleaseCounts(t *testing.T) {
	now, err := readResults("results")
	if err != nil {
		t.Fatal(err)
	}
	release, err := readResults(filepath.Join("results", releaseDir))
	if err != nil || len(release) == 0 {
		t.Fatalf("got %d runs of the last release: %v", len(release), err)
	}
	for run, output := range release {
		if len(counts(output)) == 0 {
			t.Errorf("results/release/%s.md has no counts", run)
		}
		for _, old := range counts(output) {
			if !slices.ContainsFunc(counts(now[run]), func(c count) bool { return c.name == old.name }) {
				t.Errorf("results/%s.md lacks the last release's count %q", run, old.name)
			}
		}
	}
}
