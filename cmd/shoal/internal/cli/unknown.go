package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/dockerhints"
)

// unknownCommand tells of a word where a command should be. It is asked before
// flags are looked at: those of a command that does not exist can't be wrong.
func unknownCommand(root *cobra.Command, args []string) error {
	cmd := root
	for i := 0; i < len(args); i++ {
		a := args[i]
		switch {
		case a == "--" || strings.HasPrefix(a, "__"): // the hidden commands of completion
			return nil
		case strings.HasPrefix(a, "-"):
			f := cmd.Flags().Lookup(strings.TrimLeft(a, "-"))
			if f == nil {
				f = cmd.InheritedFlags().Lookup(strings.TrimLeft(a, "-"))
			}
			if f == nil {
				f = root.PersistentFlags().Lookup(strings.TrimLeft(a, "-"))
			}
			switch {
			case strings.Contains(a, "="), a == "-h", a == "--help":
			case f == nil:
				return nil // whether the next word is its value is not known
			case f.NoOptDefVal == "":
				i++
			}
			continue
		case a == "help" && cmd == root:
			continue
		}
		at := slices.IndexFunc(cmd.Commands(), func(s *cobra.Command) bool { return s.Name() == a || s.HasAlias(a) })
		if at < 0 {
			// Of Docker's command no more than noun and verb counts.
			var verb []string
			if i+1 < len(args) && !strings.HasPrefix(args[i+1], "-") {
				verb = args[i+1 : i+2]
			}
			return unknownWord(cmd, a, verb...)
		}
		if cmd = cmd.Commands()[at]; !cmd.HasSubCommands() || cmd.Name() == "completion" {
			return nil
		}
	}
	return nil
}

// unknownWord is the mistake of a word behind a command that has none such.
func unknownWord(cmd *cobra.Command, word string, more ...string) error {
	words := append(strings.Fields(cmd.CommandPath())[1:], word)
	if len(words) == 1 {
		if s := dockerhints.ForCommand(append(words, more...)); s != "" {
			if key := strings.Join(append(words, more...), " "); len(more) > 0 && dockerhints.Lists(key) {
				word = key
			}
			return UsageError(cmd, fmt.Errorf("unknown command %q: %s", cmd.CommandPath()+" "+word, s))
		}
	} else if s := dockerhints.ForCommand(words); s != "" {
		return UsageError(cmd, fmt.Errorf("unknown command %q: %s", cmd.CommandPath()+" "+word, s))
	}
	msg := fmt.Errorf("unknown command %q", cmd.CommandPath()+" "+word)
	if near := cmd.SuggestionsFor(word); word != "" && len(near) > 0 {
		far := func(s string) int {
			n := len(s) - len(word)
			n = 2 * max(n, -n)
			if s[:1] != word[:1] {
				n += 10
			}
			if strings.HasPrefix(word, s) || strings.HasPrefix(s, word) {
				n--
			}
			return n
		}
		msg = fmt.Errorf("%w: did you mean %q?", msg, slices.MinFunc(near, func(a, b string) int { return cmp.Compare(far(a), far(b)) }))
	}
	return UsageError(cmd, msg)
}

// UnknownSubcommand rejects any argument as an unknown command, and names a similar one.
func UnknownSubcommand(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return unknownWord(cmd, args[0], args[1:]...)
}
