package plan

import (
	"slices"
	"strconv"
	"strings"
)

// Step is a command line of shoal or docker, or a fault. No word has a space. Flags are written as --name=value,
// except for "-c FILE".
type Step struct {
	User       string // empty: root
	LoseAnswer bool
	Background bool // the next steps don't wait for it
	Words      []string
}

// Words that stand for what only the world knows.
const (
	// LAN and a number stand for an address of the /24 that the nodes share, like LAN.254.
	LAN = "LAN."
	// Room stands for the CPUs that are left on the node of the step's constraint.
	Room = "ROOM"
)

func onLAN(host int) string { return LAN + strconv.Itoa(host) }

// ParseStep is the inverse of String.
func ParseStep(line string) (s Step) {
	line, s.Background = strings.CutPrefix(line, "begin ")
	if rest, ok := strings.CutPrefix(line, "as="); ok {
		s.User, line, _ = strings.Cut(rest, " ")
	}
	line, s.LoseAnswer = strings.CutPrefix(line, "lose-answer ")
	s.Words = strings.Fields(line)
	return s
}

func (s Step) String() string {
	line := strings.Join(s.Words, " ")
	if s.LoseAnswer {
		line = "lose-answer " + line
	}
	if s.User != "" {
		line = "as=" + s.User + " " + line
	}
	if s.Background {
		line = "begin " + line
	}
	return line
}

// Docker reports whether the step uses Docker's command and API.
func (s Step) Docker() bool { return s.Words[0] == "docker" }

// Fault reports whether the step is no command.
func (s Step) Fault() bool { return s.Words[0] != "shoal" && !s.Docker() }

// Detached reports whether the command returns before its change is complete.
func (s Step) Detached() bool { return s.Docker() || s.Has("--detach") }

var nouns = []string{"svc", "service", "stack", "node", "volume", "image", "user", "config", "secret", "net", "address", "route", "cluster"}

// Action returns what the step does, in Shoal's words, like "svc scale" or "crash", and its arguments without flags.
func (s Step) Action() (name string, args []string) {
	args = slices.DeleteFunc(slices.Clone(s.Words), func(w string) bool { return strings.HasPrefix(w, "-") })
	if !s.Fault() && len(args) > 1 {
		args = args[1:]
	}
	if len(args) > 1 && slices.Contains(nouns, args[0]) {
		return strings.Replace(args[0], "service", "svc", 1) + " " + args[1], args[2:]
	}
	return args[0], args[1:]
}

// Has reports whether the step has a word.
func (s Step) Has(word string) bool { return slices.Contains(s.Words, word) }

// Flag returns the value of the word --name=value, or "".
func (s Step) Flag(name string) string { return Value(s.Words, "--"+name) }

// Value returns the value of the first NAME=VALUE in a list, or "".
func Value(list []string, name string) string {
	for _, item := range list {
		if value, ok := strings.CutPrefix(item, name+"="); ok {
			return value
		}
	}
	return ""
}
