package plan

import (
	"maps"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/txtar"
)

// Teams are the users with the role deploy. Each has the stack of its name.
var Teams = []string{"shop", "blog"}

// Viewer is the user with the role view.
const Viewer = "auditor"

// Builds is the number of each team's archives TEAM-1.tar, TEAM-2.tar and so on. All have the name Image(TEAM).
const Builds = 3

// Image returns the image of a team's services. Its registry refuses connections.
func Image(team string) string { return "localhost:1/" + team + "/app:stable" }

// NextImage returns another image of a team, which no stack file names.
func NextImage(team string) string { return "localhost:1/" + team + "/app:next" }

// Mistyped returns the name of an image that doesn't exist.
func Mistyped(team string) string { return "localhost:1/" + team + "/app:no-such" }

// Password returns the secret in a team's variables, config and health checks' output.
func Password(team string) string { return "hunter2-" + team }

// Day is a list of steps, with the stack files that they deploy.
type Day struct {
	Steps []Step
	Files map[string]Stack
}

// Scenario returns the day as a scenario file.
func (d Day) Scenario(comment string) string {
	var text strings.Builder
	for line := range strings.Lines(comment + "\n") {
		text.WriteString("# " + line)
	}
	for _, s := range d.Steps {
		text.WriteString("step " + s.String() + "\n")
	}
	archive := txtar.Archive{Comment: []byte(text.String() + "\n")}
	files := d.Texts()
	for _, name := range slices.Sorted(maps.Keys(files)) {
		archive.Files = append(archive.Files, txtar.File{Name: name, Data: files[name]})
	}
	return string(txtar.Format(&archive))
}

// Texts returns the files that the steps use.
func (d Day) Texts() map[string][]byte {
	texts := map[string][]byte{}
	for name, stack := range d.Files {
		if slices.ContainsFunc(d.Steps, func(s Step) bool { return s.Has(name) }) {
			texts[name] = stack.YAML()
		}
	}
	return texts
}

// ParseScenario returns the steps and the files of what Scenario has written.
func ParseScenario(text []byte) (steps []Step, files map[string][]byte) {
	archive := txtar.Parse(text)
	for line := range strings.Lines(string(archive.Comment)) {
		if step, ok := strings.CutPrefix(line, "step "); ok {
			steps = append(steps, ParseStep(step))
		}
	}
	files = map[string][]byte{}
	for _, f := range archive.Files {
		files[f.Name] = f.Data
	}
	return steps, files
}
