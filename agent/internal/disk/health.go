package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/diskwatch"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// Health tells the managers and the node's tasks what a diskwatch.Watch finds, and names other nodes' disks in doctor.
type Health struct {
	Watch   *diskwatch.Watch
	Changed func() // is called when the managers should get a report
	// Stalls is called again and again while the disk stalls, with the text of that fault.
	Stalls func(ctx context.Context, fault string)
	Log    *slog.Logger
}

// stallsEvery is the time between the calls of Health.Stalls.
const stallsEvery = 250 * time.Millisecond

// Run passes the changes of the disk's state on, until ctx ends.
func (h Health) Run(ctx context.Context) {
	for was := (diskwatch.Fault{}); ; {
		changed, now := h.Watch.Changed(), h.Watch.Fault()
		if now.Text != was.Text {
			h.Changed()
			if now.State == diskwatch.Works {
				h.Log.Info("the disk works again")
			} else {
				h.Log.Warn("this node's disk fails; new replicas go to other nodes", "error", now.Text)
			}
		}
		was = now
		var again <-chan time.Time
		if now.State == diskwatch.Stalls {
			h.Stalls(ctx, now.Text)
			again = time.After(stallsEvery)
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
		}
	}
}

// Report adds the disk's fault to a report.
func (h Health) Report(req *shoalv1.ReportRequest) {
	req.DiskFault = h.Watch.Fault().Text
}

// Check names the other nodes whose disks fail. The page leaves that out, because it asks every node.
func (Health) Check(_ context.Context, n *doctor.Node, r *doctor.Report) {
	for _, o := range n.Cluster().Nodes {
		if o.GetId() == n.Self.NodeID || o.GetDiskFault() == "" || o.GetStatus() != spec.NodeReady {
			continue
		}
		effect := "it gets no new replicas while another node fits"
		if o.GetRole() == spec.RoleManager {
			effect += ", and the managers can't rely on its log"
		}
		r.Add("disk", doctor.Warn(fmt.Sprintf("on %s, %s, so %s", o.GetName(), o.GetDiskFault(), effect), "run 'shoal doctor' on "+o.GetName()))
	}
}

// lateAfter is how long doctor waits for a probe.
const lateAfter = 2 * time.Second

const repairHint = "check the device and its file system, for example with 'dmesg' and 'findmnt'; running tasks continue, " +
	"and the node resumes when the disk does"

// Examine probes the disk for doctor. It returns false if the disk doesn't answer in time.
func Examine(ctx context.Context, w *diskwatch.Watch) (answers bool) {
	ctx, cancel := context.WithTimeout(ctx, lateAfter)
	defer cancel()
	return w.Check(ctx)
}

// Watched returns the fault that a Watch has found with the disk of a directory. Only if that answers, it also looks at
// the room there.
func Watched(w *diskwatch.Watch, dir string) []Fault {
	switch fault := w.Fault(); {
	case fault.State > diskwatch.Full:
		return FaultOf("disk", fault.Err(), repairHint)
	case w.Waiting() >= lateAfter/2:
		return nil
	case fault.State == diskwatch.Full:
		return lackOfRoom(cmp.Or(Room(dir), fault.Err()))
	}
	return lackOfRoom(Room(dir))
}

// lackOfRoom returns the Fault for a disk without free space or inodes, or none for nil.
func lackOfRoom(err error) []Fault {
	if errors.Is(err, diskwatch.ErrNoInodes) {
		return FaultOf("disk", err, "each file needs an inode, whatever its size: remove many files, for example with "+
			"'shoal image prune -a'; 'du --inodes -x' shows where they are")
	}
	return FaultOf("disk", err, "free some space, for example with 'shoal image prune -a'; until then output of tasks is lost")
}
