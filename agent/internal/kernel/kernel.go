// Package kernel reports what a node's kernel holds for the data plane: to doctor, metrics, trace and the API.
package kernel

import (
	"context"

	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/overlay"
)

// Reader reads a node's kernel by way of its data plane.
type Reader struct {
	Data     *dataplane.Dataplane
	Instance string // prefix of the names of kernel objects
	DataPath string // name of the data path of virtual IPs
	// ReadDrops reads the counters of the rules that drop packets. It may be nil.
	ReadDrops func(context.Context) ([]overlay.Drop, error)
	PlainTCP  func(netns, node string) string // see trace.Node
}
