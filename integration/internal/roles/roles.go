// Package roles has the table of all commands with their roles, and judges what each user gets from each command.
// The table runs on simulated nodes, and on a lab.
package roles

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
)

//go:embed roles.txt
var table string

// Stacks are the stack of the user with the role deploy, and that of another team.
var Stacks = []string{"shop", "blog"}

// Password returns the value that only a stack's users may see. It belongs in the stack's variables, secret, config,
// image and logs.
func Password(stack string) string { return "hunter2-" + stack }

// Try is one user's run of a line of the table.
type Try struct {
	Role    string // of the user
	Command string // a line for bash
	Allowed bool
	Prints  string // empty: the command must succeed
	GoesOn  bool   // the command doesn't end by itself, if it is allowed
}

// Tries returns all runs, in their order.
func Tries() (tries []Try) {
	for text := range strings.Lines(table) {
		least, rest, ok := strings.Cut(strings.TrimSpace(text), " ")
		if !ok || least == "#" {
			continue
		}
		command, prints, goesOn := strings.Cut(rest, " ... ")
		if !goesOn {
			command, prints, _ = strings.Cut(rest, " => ")
		}
		add := func(role, stack string, allowed bool) {
			tries = append(tries, Try{role, strings.ReplaceAll(command, "@", stack), allowed, prints, goesOn && allowed})
		}
		add("view", "blog", least == "view")
		add("deploy", "blog", least == "view")
		if least == "deploy" {
			add("deploy", "shop", true)
		}
		add("admin", "blog", least != "nobody")
	}
	return tries
}

var (
	refusal      = regexp.MustCompile(`may not|an admin can grant`)
	afterRefusal = regexp.MustCompile(`has not ended|Creating |can't be read`)
	blogValue    = regexp.MustCompile(`hunter2-blog|aHVudGVyMi1ibG9n`) // also in base64
)

// Judge returns an error unless the command was done or refused as the table says, and showed no value of another
// stack. out is all that it printed, and err its failure.
func (t Try) Judge(out string, err error) error {
	var want string
	switch refused := err != nil && refusal.MatchString(out); {
	case !t.Allowed && (!refused || afterRefusal.MatchString(out)):
		want = "a refusal, and no more"
	case t.Allowed && (refused || err != nil && t.Prints == "" || !strings.Contains(out, t.Prints)):
		want = "it to be done"
	case t.Role != "admin" && blogValue.MatchString(out):
		want = "no value of the stack blog"
	default:
		return nil
	}
	return fmt.Errorf("%s: %s: failed: %t: %s\nwant %s", t.Role, t.Command, err != nil, out, want)
}
