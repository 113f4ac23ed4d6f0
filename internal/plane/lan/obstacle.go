package lan

import (
	"context"
	"net/netip"
)

// Obstacle keeps clients from a task whose own device is set up correctly.
type Obstacle struct {
	Text, Hint string
	// Unsure is set if a LAN that works can look the same.
	Unsure bool
}

// Examiner is a Kernel that looks for obstacles. Examine may be called from any goroutine.
type Examiner interface {
	// Examine returns the obstacles of the task that has an address in a namespace. It sends a few questions to the LAN.
	Examine(ctx context.Context, netns string, addr netip.Addr) ([]Obstacle, error)
}
