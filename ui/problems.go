package ui

import (
	"cmp"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// problem is something that is wrong in the cluster, as the page shows it first.
type problem struct {
	Level   string   `json:"level"` // error or warn
	Title   string   `json:"title"`
	Text    string   `json:"text,omitempty"`    // why, and what follows from it
	Hint    string   `json:"hint,omitempty"`    // what to do
	Service string   `json:"service,omitempty"` // ID
	Nodes   []string `json:"nodes,omitempty"`   // names
	// Output is the last line that a replica wrote before it ended.
	Output string `json:"output,omitempty"`
	// HintAtLogs replaces Hint where the page shows the service's logs.
	HintAtLogs string `json:"hintAtLogs,omitempty"`

	rank  int
	ended *shoalv1.Task // whose output may tell the cause
}

// Levels of problems, as doctor has them.
const (
	levelError = "error"
	levelWarn  = "warn"
)

// Ranks put a cause before its effects.
const (
	rankManagers = iota
	rankDown
	rankPath
	rankService
	rankDoctor
)

// maxProblems bounds what browsers are told: nobody reads more, and they all have few causes.
const maxProblems = 200

// verdict is all that is wrong.
type verdict struct {
	Total int       `json:"total"`
	List  []problem `json:"list"` // the worst first
}

func newVerdict(all []problem) verdict {
	slices.SortFunc(all, func(a, b problem) int {
		return cmp.Or(cmp.Compare(a.Level, b.Level), cmp.Compare(a.rank, b.rank), cmp.Compare(a.Title, b.Title), cmp.Compare(a.Text, b.Text))
	})
	return verdict{len(all), append([]problem{}, all[:min(len(all), maxProblems)]...)}
}
