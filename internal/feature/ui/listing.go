package ui

import (
	"net/http"
	"slices"
	"strings"
)

// listing is the rows that match a search.
type listing[T any] struct {
	Rows    []T      `json:"rows"`
	Cut     bool     `json:"cut,omitempty"` // more match
	Missing []string `json:"missing,omitempty"`
}

// matching returns the first maxRows rows that have all words of the parameter find in their texts.
func matching[T any](r *http.Request, all []T, texts func(T) []string) listing[T] {
	words, out := strings.Fields(strings.ToLower(r.URL.Query().Get("find"))), listing[T]{Rows: []T{}}
	for _, row := range all {
		text := strings.ToLower(strings.Join(texts(row), " "))
		if slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) }) {
			continue
		}
		if out.Cut = len(out.Rows) == maxRows; out.Cut {
			break
		}
		out.Rows = append(out.Rows, row)
	}
	return out
}
