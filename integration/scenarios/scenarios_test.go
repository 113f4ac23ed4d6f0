// Package scenarios runs the text files in testdata against simulated nodes: see docs/design/scenarios.md.
package scenarios

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/shoalnet/shoal/integration/internal/days/play"
	"github.com/shoalnet/shoal/integration/internal/script"
	"github.com/shoalnet/shoal/integration/internal/world"
)

func TestMain(m *testing.M) { os.Exit(world.Main(m.Run, 6)) }

func TestScenarios(t *testing.T) { runScenarios(t, "testdata") }

func runScenarios(t *testing.T, dir string) {
	params := script.Params(t.Context(), dir)
	params.Cmds["step"] = play.Verb(t.Context())
	testscript.Run(t, params)
}

// IDs are random letters and digits. One in a hundred contains a given pair of them.
func TestNoAbsentWordFitsIntoAnID(t *testing.T) {
	short := regexp.MustCompile(`(?m)^! (await|stdout|stderr) ('([^']*\|)?[a-z2-7]{1,3}(\|[^']*)?'|(\S*\|)?[a-z2-7]{1,3}(\|\S*)?)( .*)?$`)
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scenarios: %v", err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range short.FindAll(text, -1) {
			t.Errorf(`%s: %s: an ID can contain that word: put \b around it`, file, line)
		}
	}
}
