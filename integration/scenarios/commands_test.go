package scenarios

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"
)

// leftOut says why no scenario runs a command, or the commands of a group.
var leftOut = map[string]string{
	"agent":        "it programs the kernel",
	"lab":          "it makes network namespaces, and runs real agents",
	"cp":           "it enters a task's mount namespace",
	"port-forward": "it connects from a task's network namespace",
	"top":          "it lists a task's processes",
	"trace":        "it follows a packet through the kernel's rules",
	"flows":        "it reads the kernel's connections",
}

// TestEveryCommand wants each command of the manual to succeed in a scenario.
func TestEveryCommand(t *testing.T) {
	manual, err := os.ReadFile("../../docs/reference/commands.md")
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob("testdata/*.txtar")
	succeeds, typed := regexp.MustCompile(`(?m)^(?:(?:await|exec|lose-answer) .*?)?(shoal .*)`), ""
	for _, file := range files {
		a, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range succeeds.FindAllStringSubmatch(string(a.Comment), -1) {
			typed += line[1] + " \n"
		}
	}
	for group := range leftOut {
		if !strings.Contains(string(manual), "## shoal "+group+"\n") {
			t.Errorf("leftOut has %q, which is no command", group)
		}
	}
	for _, heading := range regexp.MustCompile(`(?m)^##+ (shoal (\S+).*)`).FindAllStringSubmatch(string(manual), -1) {
		command, reason := heading[1], cmp.Or(leftOut[heading[2]], leftOut[strings.TrimPrefix(heading[1], "shoal ")])
		runs := strings.Contains(typed, command+" ")
		if !runs && reason == "" {
			t.Errorf("no scenario runs '%s': add one, or a reason to leftOut", command)
		} else if runs && reason != "" {
			t.Errorf("a scenario runs '%s': remove it from leftOut", command)
		}
	}
}
