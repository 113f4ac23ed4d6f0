package clockstep

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"
)

// TestMain makes the test's binary a program that answers each line with its wall clock and its age.
func TestMain(m *testing.M) {
	if os.Getenv("CLOCKSTEP_CHILD") == "" {
		os.Exit(m.Run())
	}
	began := time.Now()
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		fmt.Println(time.Now().UnixNano(), int64(time.Since(began)))
	}
}

func TestOnlyTheWallClockOfOneProcessSteps(t *testing.T) {
	began := time.Now()
	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), "CLOCKSTEP_CHILD=1")
	in, inErr := child.StdinPipe()
	out, outErr := child.StdoutPipe()
	if err := errors.Join(inErr, outErr, child.Start()); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(in.Close(), child.Wait()) }()
	check := func(offset time.Duration) {
		before := time.Now()
		fmt.Fprintln(in)
		var wall, age int64
		if _, err := fmt.Fscanln(out, &wall, &age); err != nil {
			t.Fatal(err)
		}
		if at := time.Unix(0, wall).Add(-offset); at.Before(before) || at.After(time.Now()) {
			t.Errorf("with the offset %s, the child's clock shows %s at %s", offset, time.Unix(0, wall), before)
		}
		if age < 0 || time.Duration(age) > time.Since(began) {
			t.Errorf("with the offset %s, the child's monotonic clock has run for %s", offset, time.Duration(age))
		}
	}
	check(0)
	for _, offset := range []time.Duration{time.Hour, -30 * time.Second, 0} {
		if err := Set(child.Process.Pid, offset); errors.Is(err, ErrUnsupported) {
			t.Skip(err)
		} else if err != nil {
			t.Fatal(err)
		}
		check(offset)
	}
}
