package main

import (
	"fmt"
	"os"
	"strings"
)

// row is an entry of scripts/suites.txt, which describes its own format.
type row struct {
	kind, name string
	rest       string              // of its first line
	keys       map[string][]string // a value for each line
}

// readTable returns the rows of the table of suites.
func readTable(file string) ([]row, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var rows []row
	for i, line := range strings.Split(string(text), "\n") {
		first, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case line == "" || line[0] == '#':
		case line[0] != ' ':
			name, rest, _ := strings.Cut(value, " ")
			rows = append(rows, row{kind: first, name: name, rest: rest, keys: map[string][]string{}})
		case len(rows) == 0:
			return nil, fmt.Errorf("%s:%d: this indented line belongs to no row: move it below one", file, i+1)
		default:
			keys := rows[len(rows)-1].keys
			keys[first] = append(keys[first], strings.TrimSpace(value))
		}
	}
	return rows, nil
}
