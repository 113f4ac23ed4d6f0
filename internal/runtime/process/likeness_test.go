package process

import (
	"math"
	"os"
	"strconv"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestCommandOfAnEndedTask: that its task has ended is not "command not found".
func TestCommandOfAnEndedTask(t *testing.T) {
	none := math.MaxInt32
	if _, err := os.Stat("/proc/" + strconv.Itoa(none)); err == nil {
		t.Fatal("there is a process with the highest number")
	}
	_, _, err := confinedAs(t.TempDir(), spec.Security{}, none, nil)
	_, lerr := likenessOf(none, nil)
	for _, err := range []error{err, lerr, enter(none)} {
		if err == nil || exitCodeOf(err) != 125 {
			t.Errorf("exit status %d for %v, want 125", exitCodeOf(err), err)
		}
	}
}
