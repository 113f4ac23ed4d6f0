package output

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

const (
	minNote = 26 // columns for the free text in the last one, before others give way
	minCell = 12 // of others
)

// fit makes a table, a heading and rows, as wide as a terminal. The free text of a
// last column NOTE goes on in further lines, since its end is where the reason
// stands; other cells are shortened. For scripts all of it stays as it is.
func fit(rows [][]string, width int, people bool) [][]string {
	if len(rows) == 0 || !people {
		return rows
	}
	last := len(rows[0]) - 1
	note := rows[0][last] == "NOTE"
	widths := make([]int, len(rows[0]))
	total := -2
	for i := range widths {
		for _, r := range rows {
			widths[i] = max(widths[i], utf8.RuneCountInString(r[i]))
		}
		if note && i == last {
			widths[i] = min(widths[i], minNote)
		}
		total += widths[i] + 2
	}
	for total > width {
		widest, before := -1, total
		for j := range widths {
			if (!note || j != last) && widths[j] > minCell && (widest < 0 || widths[j] > widths[widest]) {
				widest = j
			}
		}
		if widest >= 0 {
			n := max(minCell, widths[widest]-(total-width))
			for _, r := range rows {
				r[widest] = cli.Clip(r[widest], n)
			}
			total -= widths[widest] - n
			widths[widest] = n
		}
		if total == before {
			break
		}
	}
	if !note {
		return rows
	}
	room := max(minNote, width-total+widths[last])
	var out [][]string
	for _, r := range rows {
		for i, line := range wrap(r[last], room) {
			if i > 0 {
				r = make([]string, len(r))
			}
			r = append(slices.Clone(r[:last]), line)
			out = append(out, r)
		}
	}
	return out
}

// wrap breaks text into lines of at most n characters, at spaces where it has any.
// There is always a first line.
func wrap(text string, n int) []string {
	lines := []string{""}
	for _, w := range strings.Fields(text) {
		line := &lines[len(lines)-1]
		switch length := utf8.RuneCountInString(*line); {
		case length == 0:
			*line = w
		case length+1+utf8.RuneCountInString(w) <= n:
			*line += " " + w
		default:
			lines = append(lines, w)
		}
		for r := []rune(lines[len(lines)-1]); len(r) > n; r = r[n:] {
			lines[len(lines)-1] = string(r[:n])
			lines = append(lines, string(r[n:]))
		}
	}
	return lines
}
