package docker

import (
	"fmt"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
)

// heldPort describes the first published port of a service that another program holds on a node, or returns "".
// Docker's services have no field for that, so the running tasks show it as their error.
func heldPort(s *shoalv1.Service) string {
	held := slices.DeleteFunc(slices.Clone(s.GetFaults()), func(f *shoalv1.NodeFault) bool { return causeof.Fault(f).Code != cause.PortHeld })
	if len(held) == 0 {
		return ""
	}
	text := held[0].GetNode() + ": " + held[0].GetMessage()
	if len(held) > 1 {
		text += fmt.Sprintf(" (and %d more: see 'shoal doctor')", len(held)-1)
	}
	return text
}
