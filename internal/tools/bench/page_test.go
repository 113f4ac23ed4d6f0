package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestPage checks that docs/reference/performance.md is what the template and its figures give.
func TestPage(t *testing.T) {
	b, err := os.ReadFile("../../../docs/reference/performance.md")
	if err != nil {
		t.Fatal(err)
	}
	page, err := render(template, string(b), nil)
	if err != nil {
		t.Fatal(err)
	}
	if page != string(b) {
		t.Errorf("docs/reference/performance.md is not what %s gives: run 'make bench RUNS=page'", templatePath)
	}
	if picture, err := os.ReadFile("../../../docs/reference/" + plotPath); err != nil || string(picture) != plot(verdicts(figuresOf(page))) {
		t.Errorf("docs/reference/%s is not what the figures give: run 'make bench RUNS=page': %v", plotPath, err)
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
	const text = "# Figures\n\n{{one}}\nWhy.\n\n{{two}}\n"
	if _, err := render(text, "", map[string]string{"one": "1\n"}); err == nil || !strings.Contains(err.Error(), "RUNS=two") {
		t.Errorf("without a run's figures: %v", err)
	}
	first, err := render(text, "", map[string]string{"one": "1\n", "two": "2\n"})
	if err != nil {
		t.Fatal(err)
	}
	second, err := render(strings.Replace(text, "Why.", "How.", 1), first, map[string]string{"two": "3\n"})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"<!-- run one -->\n1\n<!-- end one -->", "<!-- run two -->\n3\n<!-- end two -->", "How."} {
		if !strings.Contains(second, want) {
			t.Errorf("%q is not in\n%s", want, second)
		}
	}
	// What a person wrote into the page is not overwritten.
	if _, err := render(text, strings.Replace(first, "Why.", "Why, in my words.", 1), nil); err == nil || !strings.Contains(err.Error(), templatePath) {
		t.Errorf("over an edited page: %v", err)
	}
}
