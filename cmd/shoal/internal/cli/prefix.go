package cli

import (
	"fmt"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// readers are the last words of the commands that take objects and change none.
var readers = []string{
	"conflist", "events", "export", "flows", "inspect", "logs", "ls", "port", "port-forward", "ps", "save", "services",
	"stats", "top", "trace", "wait", cobra.ShellCompRequestCmd,
}

// Changes reports whether a command may change the objects that it is given.
func Changes(cmd *cobra.Command) bool { return !slices.Contains(readers, cmd.Name()) }

// prefixNotes are the notes that Found has printed.
type prefixNotes struct {
	wanted bool // by the command that runs

	mu      sync.Mutex
	printed []string
}

// Begin tells c which command runs. It is the root's PersistentPreRun.
func (c *Env) Begin(cmd *cobra.Command, _ []string) { c.notes.wanted = Changes(cmd) }

// Found names an object on standard error if ref is only the beginning of its ID, and the command may change it: a
// mistyped name can be such a beginning. The lookups of Env call Found. A command calls it for an object that it
// finds in another way.
func (c *Env) Found(kind, ref, id, name string) {
	if !c.notes.wanted || ref == "" || client.MatchRef(ref, id, name) != client.MatchPrefix {
		return
	}
	note := fmt.Sprintf("note: %q is the beginning of the ID of %s %s (%s)", ref, kind, name, id)
	c.notes.mu.Lock()
	defer c.notes.mu.Unlock()
	if !slices.Contains(c.notes.printed, note) {
		c.notes.printed = append(c.notes.printed, note)
		fmt.Fprintln(c.Err, note)
	}
}

// FoundService calls Found for a service, which may be nil.
func (c *Env) FoundService(ref string, s *shoalv1.Service) {
	c.Found("service", ref, s.GetId(), s.GetSpec().GetName())
}

type object interface {
	GetId() string
	GetName() string
}

// FoundEach calls Found for the managers' answer to refs, which has one object for each of them.
func FoundEach[T object](c *Env, kind string, refs []string, found []T) {
	for i := range min(len(refs), len(found)) {
		c.Found(kind, refs[i], found[i].GetId(), found[i].GetName())
	}
}
