// Package problems joins what doctor finds on the nodes, and what the managers list, into one problem for each fault.
// It needs only the API's messages, so the page, a command and a check of doctor can all use it.
package problems

import (
	"cmp"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// Problem is something that is wrong in the cluster, as the page shows it first.
type Problem struct {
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
	// Ended is the task whose output may tell the cause.
	Ended *shoalv1.Task `json:"-"`
	// Kind and Findings identify the problem while its words change.
	Kind     Kind      `json:"-"`
	Findings []Finding `json:"-"` // of doctor, if the problem is made of these

	rank int
}

// Kind is the sort of a problem.
type Kind int

// Values of Kind.
const (
	KindOther    Kind = iota
	KindNode          // the Nodes are down
	KindPath          // packets between the Nodes are lost
	KindPlace         // a replica has no node to run on
	KindJob           // a job has failed, or is overdue
	KindUpdate        // an update has failed
	KindUnderway      // a replica is on its way, which may be all right
)

// Levels of problems, as doctor has them.
const (
	LevelError = "error"
	LevelWarn  = "warn"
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

// Verdict is all that is wrong.
type Verdict struct {
	Total int       `json:"total"`
	List  []Problem `json:"list"` // the worst first
}

// WithSilentManagers adds the problem that a call of the managers has failed, unless another problem explains that.
// failure is the call's error, or "".
func WithSilentManagers(all []Problem, failure string) []Problem {
	if failure == "" || slices.ContainsFunc(all, func(p Problem) bool { return p.rank == rankManagers && p.Level == LevelError }) {
		return all
	}
	return append(all, Problem{Level: LevelError, Title: "The managers don't respond", Text: prose.Sentence(failure),
		Hint: "run 'shoal doctor' on a manager", rank: rankManagers})
}

// Sort puts the worst problems first, and a cause before its effects.
func Sort(all []Problem) {
	slices.SortFunc(all, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.Level, b.Level), cmp.Compare(a.rank, b.rank), cmp.Compare(a.Title, b.Title), cmp.Compare(a.Text, b.Text))
	})
}

// NewVerdict sorts problems, and keeps the worst.
func NewVerdict(all []Problem) Verdict {
	Sort(all)
	return Verdict{len(all), append([]Problem{}, all[:min(len(all), maxProblems)]...)}
}
