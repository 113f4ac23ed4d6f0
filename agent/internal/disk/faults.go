package disk

import (
	"context"
	"fmt"
	"strings"

	"github.com/docker/go-units"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/diskwatch"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/metrics"
)

// Fault is something that a node should remember and can't.
type Fault struct{ Name, Message, Hint string }

// FaultOf returns the Fault for an error, or none for nil.
func FaultOf(name string, err error, hint string) []Fault {
	if err == nil {
		return nil
	}
	return []Fault{{name, strings.ReplaceAll(err.Error(), "\n", "; "), hint}}
}

// Faults returns the faults that a node has now.
type Faults func() []Fault

// Check reports each fault as a problem.
func (list Faults) Check(_ context.Context, n *doctor.Node, r *doctor.Report) {
	faults := list()
	for _, f := range faults {
		r.Add(f.Name, doctor.Error(f.Message, f.Hint))
	}
	if len(faults) == 0 && n.DiskLate {
		r.Add("disk", doctor.Warn(fmt.Sprintf("the disk of %s is slow or stalls: it hasn't taken a write in %s", n.DataDir, lateAfter), repairHint))
	} else if len(faults) == 0 {
		r.Add("disk", doctor.OK("the agent's state is kept in "+n.DataDir))
	}
}

var descDisk = metrics.Desc("disk_faults", "Things that the node could not keep on its disk; 'shoal doctor' names them.")

// Collect sends the number of faults.
func (list Faults) Collect(out metrics.Sink) { out.Gauge(descDisk, float64(len(list()))) }

// MinRoom is what the data directory's disk must have free, bytes: less than one page of
// output for each of some hundred tasks is as good as nothing.
const MinRoom = 512 << 10

// Room returns an error if the disk of a directory is full or read-only.
func Room(dir string) error {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return fmt.Errorf("can't check the data directory %s: %w", dir, err)
	}
	if st.Flags&unix.ST_RDONLY != 0 {
		return fmt.Errorf("the disk of %s is read-only", dir)
	}
	if free := st.Bavail * uint64(st.Bsize); st.Blocks > 0 && free < MinRoom {
		return fmt.Errorf("the disk of %s is full (%s free)", dir, units.HumanSize(float64(free)))
	}
	if st.Files > 0 && st.Ffree == 0 {
		return fmt.Errorf("the disk of %s is full: %w (all %d are used)", dir, diskwatch.ErrNoInodes, st.Files)
	}
	return nil
}
