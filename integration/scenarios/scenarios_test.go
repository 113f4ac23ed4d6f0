// Package scenarios runs the text files in testdata against simulated nodes: see docs/design/scenarios.md.
package scenarios

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/rogpeppe/go-internal/txtar"

	"github.com/shoalnet/shoal/integration/internal/days/play"
	"github.com/shoalnet/shoal/integration/internal/script"
	"github.com/shoalnet/shoal/integration/internal/world"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

func TestMain(m *testing.M) { os.Exit(world.Main(m.Run, 6)) }

func TestScenarios(t *testing.T) { runScenarios(t, "testdata") }

func runScenarios(t *testing.T, dir string) {
	params := script.Params(t.Context(), dir)
	params.Cmds["step"] = play.Verb(t.Context())
	setup := params.Setup
	params.Setup = func(e *testscript.Env) error {
		scenario := e.T().(testing.TB)
		file, err := txtar.ParseFile(filepath.Join(dir, filepath.Base(scenario.Name())+".txtar"))
		if err != nil {
			return err
		}
		for _, call := range callsProgram.FindAllSubmatch(file.Comment, -1) {
			needtest.Programs(scenario, string(call[1]))
		}
		return setup(e)
	}
	testscript.Run(t, params)
}

// callsProgram matches a line that runs a program which a machine may lack, by itself or through another verb.
var callsProgram = regexp.MustCompile(`(?m)^(?:! )?(?:(?:await|exec|exits|lose-answer|refuses|step) (?:.* )?)?(docker|curl|restic) `)
