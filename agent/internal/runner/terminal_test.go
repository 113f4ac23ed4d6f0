package runner

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestTerminalSize(t *testing.T) {
	for posted, want := range map[string][2]uint16{
		`{"HostConfig":{"ConsoleSize":[57,123]}}`:    {57, 123},
		`{"HostConfig":{"ConsoleSize":[57,100000]}}`: {57, 65535},
		`{"HostConfig":{"ConsoleSize":[-1,123]}}`:    {},
		`{"ImageID":"x"}`:                            {},
		``:                                           {},
	} {
		rows, cols := terminalSize(spec.Task{Spec: spec.TaskSpec{TTY: true}, Docker: posted})
		if got := [2]uint16{rows, cols}; got != want {
			t.Errorf("%s: %v, want %v", posted, got, want)
		}
	}
}
