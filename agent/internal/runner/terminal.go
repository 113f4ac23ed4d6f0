package runner

import (
	"encoding/json"
	"math"

	"github.com/shoalnet/shoal/spec"
)

// terminalSize returns the size that a Docker client has posted for a task's terminal, or zeros if it posted none.
func terminalSize(t spec.Task) (rows, cols uint16) {
	var posted struct {
		HostConfig struct{ ConsoleSize [2]uint }
	}
	if !t.Spec.TTY || json.Unmarshal([]byte(t.Docker), &posted) != nil {
		return 0, 0
	}
	size := posted.HostConfig.ConsoleSize
	return uint16(min(size[0], math.MaxUint16)), uint16(min(size[1], math.MaxUint16))
}
