package trace

import (
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

// canaryNote returns what follows the name of a canary's replica in a verdict; "" for other tasks.
func (c Cluster) canaryNote(t *shoalv1.Task) string {
	for _, s := range c.Services {
		if canary := client.ActiveCanary(s); t.Canary && s.Id == t.Service && canary != nil {
			return fmt.Sprintf(" (canary, %d%%)", canary.Percent)
		}
	}
	return ""
}
