package main

import (
	_ "embed"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/template"
)

// pageTemplate is docs/reference/performance.md as a Go template. Its functions, which render lists, pick the figures.
//
//go:embed page.md
var pageTemplate string

// results has the output of each run, by the run's name. An output's first line has the command and its conditions.
type results map[string]string

// readResults reads the files NAME.md of dir, except its README.
func readResults(dir string) (results, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	runs := results{}
	for _, file := range files {
		name, ok := strings.CutSuffix(file.Name(), ".md")
		if !ok || name == "README" {
			continue
		}
		output, err := os.ReadFile(filepath.Join(dir, file.Name()))
		if err != nil {
			return nil, err
		}
		runs[name] = string(output)
	}
	return runs, nil
}

// writePage writes the page and its picture from the results in dir.
func writePage(path, dir string) error {
	runs, err := readResults(dir)
	if err != nil {
		return err
	}
	page, err := render(pageTemplate, runs)
	if err != nil {
		return err
	}
	return errors.Join(os.WriteFile(path, []byte(page), 0o644),
		os.WriteFile(filepath.Join(filepath.Dir(path), plotPath), []byte(plot(verdicts(runs))), 0o644))
}

// render fills a template with the figures of runs.
func render(text string, runs results) (string, error) {
	t, err := template.New("page.md").Funcs(template.FuncMap{
		"paragraph": runs.paragraph, "table": runs.table, "kernels": runs.kernels, "conditions": runs.conditions,
		"rows": pickRows, "columns": pickColumns, "title": withTitle, "beside": beside,
	}).Parse(text)
	if err != nil {
		return "", err
	}
	var page strings.Builder
	err = t.Execute(&page, nil)
	return page.String(), err
}

// paragraph returns the first paragraph of a run's output that begins with prefix.
func (r results) paragraph(run, prefix string) (string, error) {
	for text := range strings.SplitSeq(r[run], "\n\n") {
		if text = strings.TrimSpace(text); strings.HasPrefix(text, prefix) {
			return text, nil
		}
	}
	return "", fmt.Errorf("results/%s.md lacks %q: run 'make bench RUNS=%[1]s', or correct page.md", run, prefix)
}

// table returns the first table of a run's output whose first heading begins with prefix.
func (r results) table(run, prefix string) (excerpt, error) {
	text, err := r.paragraph(run, "| "+prefix)
	return parseTable(text), err
}

// kernels returns one column of the tables that a run has for each kernel, side by side. Their first headings are like
// "Linux 6.1, TITLE".
func (r results) kernels(run, title, column string) (joined excerpt, _ error) {
	for text := range strings.SplitSeq(r[run], "\n\n") {
		kernel, rest, _ := strings.Cut(strings.TrimPrefix(text, "| "), ", ")
		if !strings.HasPrefix(rest, title+" |") {
			continue
		}
		table, err := pickColumns(column+" = "+kernel, parseTable(strings.TrimSpace(text)))
		if err != nil {
			return nil, err
		}
		if joined != nil {
			table = beside(table, joined)
		}
		joined = table
	}
	if joined == nil {
		return nil, fmt.Errorf("results/%s.md lacks the tables %q: run 'make bench RUNS=%[1]s', or correct page.md", run, title)
	}
	return joined, nil
}

// conditions lists each date, commit and machine once, with the runs that had them.
func (r results) conditions() string {
	var order []string
	runs := map[string][]string{}
	for _, name := range slices.Sorted(maps.Keys(r)) {
		first, _, _ := strings.Cut(r[name], "\n")
		command, conditions, _ := strings.Cut(first, ", ")
		if runs[conditions] == nil {
			order = append(order, conditions)
		}
		runs[conditions] = append(runs[conditions], strings.Replace(command, "make bench RUNS=", "", 1))
	}
	var lines []string
	for _, conditions := range order {
		lines = append(lines, "- "+strings.Join(runs[conditions], ", ")+": "+conditions)
	}
	return strings.Join(lines, "\n")
}
