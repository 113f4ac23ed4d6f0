package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/shoalnet/shoal/lab"
)

// withRaceDetector gives a lab the shoal that "make bin/race/shoal" builds. Without that binary the lab has the
// usual one, except under scripts/test. It is linked dynamically, so "shoal exec" fails in containers.
func withRaceDetector(t *testing.T, o lab.Options) lab.Options {
	t.Helper()
	path := filepath.Join(bin, "race", "shoal")
	if _, err := os.Stat(path); err == nil {
		o.Binary = path
	} else if os.Getenv("SHOAL_TEST_STRICT") != "" {
		t.Fatalf("run 'make bin/race/shoal': %v", err)
	}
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
