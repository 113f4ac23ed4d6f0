package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// excerpt is the part of a run's table that the page shows. Its first row has the headings, and a row's first cell its name.
type excerpt [][]string

var (
	tableCell  = regexp.MustCompile(`\|((?:\\\||[^|])+)`)
	ratioRange = regexp.MustCompile(` \([0-9.]+ to [0-9.]+\)`)
)

// parseTable reads a table in Markdown, without the ranges of its ratios.
func parseTable(text string) (table excerpt) {
	for i, line := range strings.Split(ratioRange.ReplaceAllString(text, ""), "\n") {
		if i == 1 {
			continue // the rule below the headings
		}
		var row []string
		for _, cell := range tableCell.FindAllStringSubmatch(line, -1) {
			row = append(row, strings.TrimSpace(cell[1]))
		}
		table = append(table, row)
	}
	return table
}

// String returns the table in Markdown.
func (e excerpt) String() string {
	var lines []string
	for _, row := range e {
		lines = append(lines, "| "+strings.Join(row, " | ")+" |")
	}
	return strings.Join(slices.Insert(lines, 1, strings.Repeat("|---", len(e[0]))+"|"), "\n")
}

// pickRows keeps the first row that begins with each entry of a list like "Shoal; HTTP/2, open | HAProxy".
// It skips an entry without a row, because a run leaves out a peer that isn't installed.
func pickRows(list string, table excerpt) (excerpt, error) {
	picked, rows := excerpt{table[0]}, table[1:]
	for prefix := range strings.SplitSeq(list, ";") {
		i := slices.IndexFunc(rows, func(row []string) bool {
			return strings.HasPrefix(strings.Join(row, " | "), strings.TrimSpace(prefix))
		})
		if i >= 0 {
			picked = append(picked, rows[i])
		}
	}
	if len(picked) == 1 {
		return nil, fmt.Errorf("the table %q has none of the rows %q", table[0][0], list)
	}
	return picked, nil
}

// pickColumns keeps the rows' names, and the columns of a list like "Gbit/s; ratio = NEW HEADING". Headings repeat, so
// each entry means the next column with that heading.
func pickColumns(list string, table excerpt) (excerpt, error) {
	picked := make(excerpt, len(table))
	for i, row := range table {
		picked[i] = []string{row[0]}
	}
	column := 0
	for entry := range strings.SplitSeq(list, ";") {
		heading, newHeading, renamed := strings.Cut(strings.TrimSpace(entry), " = ")
		skipped := slices.Index(table[0][column+1:], heading)
		if skipped < 0 {
			return nil, fmt.Errorf("the table %q has no further column %q", table[0][0], heading)
		}
		column += skipped + 1
		for i, row := range table {
			picked[i] = append(picked[i], row[column])
		}
		if renamed {
			picked[0][len(picked[0])-1] = newHeading
		}
	}
	return picked, nil
}

// withTitle replaces the table's first heading.
func withTitle(title string, table excerpt) excerpt {
	table[0][0] = title
	return table
}

// beside adds the columns of other to table, and matches the rows by their names. Rows that other lacks get empty cells.
func beside(other, table excerpt) excerpt {
	joined := excerpt{slices.Concat(table[0], other[0][1:])}
	for _, row := range table[1:] {
		cells := make([]string, len(other[0])-1)
		if i := slices.IndexFunc(other, func(o []string) bool { return o[0] == row[0] }); i > 0 {
			cells = other[i][1:]
		}
		joined = append(joined, slices.Concat(row, cells))
	}
	return joined
}
