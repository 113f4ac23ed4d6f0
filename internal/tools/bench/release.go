package main

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// releaseDir, in the directory of the results, has those of the last release's runs that count instructions.
const releaseDir = "release"

// tolerance is the part by which a count may exceed the last release's. Two runs of one build differ by less.
const tolerance = 0.02

// count is one of Shoal's figures in a table of instructions.
type count struct {
	name      string
	thousands float64
}

// counts returns the instructions of Shoal's ways in a run's output.
func counts(output string) (all []count) {
	for text := range strings.SplitSeq(output, "\n\n") {
		heading, _, _ := strings.Cut(text, "\n")
		if !strings.Contains(heading, ", "+titleCounts+" |") {
			continue
		}
		table := parseTable(strings.TrimSpace(text))
		kernel, _, _ := strings.Cut(table[0][0], ",")
		for _, row := range table[1:] {
			if strings.Contains(row[0], "Swarm") || strings.Contains(row[0], wayWireGuard) {
				continue
			}
			for i, cell := range row {
				if x, err := strconv.ParseFloat(cell, 64); err == nil && table[0][i] != headSwarms {
					all = append(all, count{kernel + ", " + row[0] + ", " + table[0][i], x})
				}
			}
		}
	}
	return all
}

// regressions describes each count that is more than the tolerance above the release's.
func regressions(now, release results) (lines []string) {
	for _, run := range slices.Sorted(maps.Keys(release)) {
		before := counts(release[run])
		for _, c := range counts(now[run]) {
			i := slices.IndexFunc(before, func(old count) bool { return old.name == c.name })
			if i >= 0 && c.thousands > before[i].thousands*(1+tolerance) {
				lines = append(lines, fmt.Sprintf("%s: %s: %g thousand instructions, %.1f %% above the last release's %g",
					run, c.name, c.thousands, 100*(c.thousands/before[i].thousands-1), before[i].thousands))
			}
		}
	}
	return lines
}

// nameRegressions prints the regressions of the results in dir.
func nameRegressions(dir string) error {
	now, err := readResults(dir)
	if err != nil {
		return err
	}
	release, err := readResults(filepath.Join(dir, releaseDir))
	for _, line := range regressions(now, release) {
		say("bench: %s", line)
	}
	return err
}
