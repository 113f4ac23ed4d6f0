// Package scenarios runs the text files in testdata against simulated nodes: see docs/design/scenarios.md.
package scenarios

import (
	"os"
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
