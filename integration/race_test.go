package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/lab"
)

// withRaceDetector gives a lab the shoal that SHOAL_RACE names, as "make test-race" does for the tests whose names end in
// ForRaces. That binary is linked dynamically, so "shoal exec" fails in containers.
func withRaceDetector(t *testing.T, o lab.Options) lab.Options {
	t.Helper()
	if !strings.HasSuffix(t.Name(), "ForRaces") {
		t.Fatal("make test-race won't run this test: end its name in ForRaces")
	}
	o.Binary = os.Getenv("SHOAL_RACE")
	return o
}

// failOnRaces fails the test if the race detector has written to the log of one of the lab's agents.
func (s site) failOnRaces() {
	for _, n := range s.Nodes() {
		log, _ := os.ReadFile(filepath.Join(n.Dir, "agent.log")) // a test may have removed the node
		if _, report, found := bytes.Cut(log, []byte("WARNING: DATA RACE")); found {
			report, _, _ = bytes.Cut(report, []byte("=================="))
			s.Errorf("%s: the agent has a data race:%s", n.Name, report)
		}
	}
}
