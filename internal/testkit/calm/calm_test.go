package calm

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/proc"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

func start(t *testing.T, argv ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(argv[0], argv[1:]...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
	return cmd
}

func TestASleeperIsCalm(t *testing.T) {
	pids := map[string]int{"sleeper": start(t, "sleep", "1000").Process.Pid}
	if shares, err := await(t.Context(), pids, 100*time.Millisecond, 100); err != nil || len(shares) != 1 {
		t.Errorf("%v: %v", shares, err)
	}
}

// TestASpinnerIsNamed: on synctest's clock each window lasts until the spinner has used half of it,
// however busy the machine is.
func TestASpinnerIsNamed(t *testing.T) {
	const window, windows = 20 * time.Millisecond, 3
	pid := start(t, "sh", "-c", "while :; do :; done").Process.Pid
	bubbletest.Run(t, func(t *testing.T) {
		go func() {
			time.Sleep(window / 2)
			for i := range windows {
				if i > 0 {
					time.Sleep(window)
				}
				from, err := proc.CPUTime(pid)
				for now := from; err == nil && now-from < window/2; {
					now, err = proc.CPUTime(pid)
				}
			}
		}()
		if _, err := await(t.Context(), map[string]int{"spinner": pid}, window, windows); err == nil || !strings.Contains(err.Error(), "at least spinner") {
			t.Errorf("error: %v", err)
		}
	})
}

func TestAnEndedProcessIsNotCalm(t *testing.T) {
	cmd := start(t, "true")
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	if shares, err := Await(t.Context(), map[string]int{"ended": cmd.Process.Pid}); err == nil {
		t.Errorf("no error: %v", shares)
	}
}
