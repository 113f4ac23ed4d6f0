package roles

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestEveryCommandHasARole fails for a new command until roles.txt has it.
func TestEveryCommandHasARole(t *testing.T) {
	// These need files or machines that the lab lacks, or talk to no cluster.
	apart := regexp.MustCompile(`^shoal (agent|completion|context|image pull|import|join|lab|log(in|out)|snapshot (inspect|restore))\b`)
	manual, err := os.ReadFile("../../../docs/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	tries, headings := Tries(), regexp.MustCompile(`(?m)^#+ (shoal .*)$`).FindAllStringSubmatch(string(manual), -1)
	if len(headings) == 0 {
		t.Fatal("docs/reference/commands.md has no commands")
	}
	for _, heading := range headings {
		has := func(x Try) bool { return strings.Contains(x.Command+" ", heading[1]+" ") }
		if !apart.MatchString(heading[1]) && !slices.ContainsFunc(tries, has) {
			t.Errorf("add %s to roles.txt", heading[1])
		}
	}
}
