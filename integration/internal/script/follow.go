package script

import (
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
)

// formatVerb finds the verbs of fmt in a format that is quoted for a pattern.
var formatVerb = regexp.MustCompile(`%(\\\.\d+)?s`)

// follow runs the command that the last output proposes. The arguments after its name replace the words in capitals,
// like NODE=node2, or are added to the command.
func (s *scenario) follow(args []string) {
	all := advice.All()
	i := slices.IndexFunc(all, func(c advice.Command) bool { return c.Name == args[0] })
	if i < 0 {
		s.Fatalf("package advice has no command %s", args[0])
	}
	pattern := strings.ReplaceAll(formatVerb.ReplaceAllString(regexp.QuoteMeta(all[i].Format), `[^' -][^']*`), "%%", "%")
	output := strings.Join(strings.Fields(s.ReadFile("stdout")+" "+s.ReadFile("stderr")), " ")
	match := s.pattern("'(shoal " + pattern + ")'").FindStringSubmatch(output)
	if match == nil {
		s.Fatalf("the last output doesn't propose 'shoal %s'", all[i].Format)
	}
	words := strings.Split(match[1], " ") // a quoted argument may be several, and is joined again
	for _, arg := range args[1:] {
		if at := slices.IndexFunc(words, func(w string) bool { return strings.HasPrefix(arg, w+"=") && w == strings.ToUpper(w) }); at >= 0 {
			words[at] = arg[len(words[at])+1:]
		} else {
			words = append(words, arg)
		}
	}
	s.Logf("%s", strings.Join(words, " "))
	program("sh")(s, false, []string{"-ec", strings.Join(words, " ")})
}
