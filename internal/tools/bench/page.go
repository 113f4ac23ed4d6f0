package main

import (
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// template is docs/reference/performance.md without its figures. A line {{NAME}} stands for the
// figures of the run NAME.
//
//go:embed page.md
var template string

const templatePath = "internal/tools/bench/page.md"

var (
	slot   = regexp.MustCompile(`(?m)^\{\{([a-z-]+)\}\}\n`)
	region = regexp.MustCompile(`(?ms)^<!-- run ([a-z-]+) -->\n(.*?)^<!-- end ([a-z-]+) -->\n`)
	footer = regexp.MustCompile(`(?m)^<!-- text ([0-9a-f]+):.*-->\n`)
)

// writePage writes the page anew: the text of the template, the figures of the runs whose
// output is in dir as NAME.md, and those that the page has of all other runs.
func writePage(path, dir string) error {
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	runs := map[string]string{}
	for _, m := range slot.FindAllStringSubmatch(template, -1) {
		b, err := os.ReadFile(filepath.Join(dir, m[1]+".md"))
		if err == nil {
			runs[m[1]] = strings.TrimSpace(string(b)) + "\n"
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	page, err := render(template, string(old), runs)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return errors.Join(os.WriteFile(path, []byte(page), 0o644),
		os.WriteFile(filepath.Join(filepath.Dir(path), plotPath), []byte(plot(verdicts(figuresOf(page)))), 0o644))
}

// figuresOf returns what a page has of each run.
func figuresOf(page string) map[string]string {
	runs := map[string]string{}
	for _, m := range region.FindAllStringSubmatch(page, -1) {
		runs[m[1]] = m[2]
	}
	return runs
}

// render returns the page. It fails if the old page's text was edited since it was
// written, because that edit would be lost.
func render(template, old string, runs map[string]string) (string, error) {
	if was := footer.FindStringSubmatch(old); old != "" && (was == nil || was[1] != textSum(old)) {
		return "", fmt.Errorf("the text was edited: make the same change in %s, undo it here, and try again", templatePath)
	}
	all := figuresOf(old)
	maps.Copy(all, runs)
	var missing []string
	page := slot.ReplaceAllStringFunc(template, func(line string) string {
		name := strings.Trim(strings.TrimSpace(line), "{}")
		figures := all[name]
		if figures == "" {
			missing = append(missing, name)
		}
		return fmt.Sprintf("<!-- run %s -->\n%s<!-- end %s -->\n", name, figures, name)
	})
	if missing != nil {
		return "", fmt.Errorf("no figures for %s: run 'make bench RUNS=%s'", strings.Join(missing, ", "), strings.Join(missing, ","))
	}
	return page + fmt.Sprintf("\n<!-- text %s: edit it in %s; 'make bench' writes this page -->\n", textSum(page), templatePath), nil
}

// textSum identifies what a page says beside its figures.
func textSum(page string) string {
	text := strings.TrimSpace(footer.ReplaceAllString(region.ReplaceAllString(page, "{{$1}}\n"), ""))
	return fmt.Sprintf("%x", sha256.Sum256([]byte(text)))[:12]
}
