package bubbletest

import (
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

// TestManyTimers crashes the race detector if its goroutines get several threads.
func TestManyTimers(t *testing.T) {
	threads := runtime.GOMAXPROCS(0)
	Run(t, func(*testing.T) {
		var wg sync.WaitGroup
		for range 100 {
			wg.Go(func() {
				for range 1000 {
					<-time.After(0)
				}
			})
		}
		wg.Wait()
	})
	if now := runtime.GOMAXPROCS(0); now != threads {
		t.Errorf("GOMAXPROCS is %d after the bubble, and was %d", now, threads)
	}
}

func TestAllBubblesAreMadeHere(t *testing.T) {
	needtest.Programs(t, "git")
	out, err := exec.Command("git", "grep", "--untracked", "-lF", "synctest.Test(", "--", ":/*.go").Output()
	if got := strings.Fields(string(out)); err != nil || len(got) != 2 {
		t.Errorf("these files call synctest.Test (%v): use bubbletest.Run outside of this package\n%s", err, out)
	}
}
