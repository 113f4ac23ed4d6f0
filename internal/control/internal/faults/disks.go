package faults

import (
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// The faults of disks are stored, because the scheduler needs them. Lists take them from memory, because the failing
// disk may be the one that would store them.

func diskFaultOf(r *shoalv1.ReportRequest) string {
	return leader.Clip(r.GetDiskFault(), leader.MaxFault)
}

func (s *Board) hearDisk(node string, r *shoalv1.ReportRequest) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.disks != nil {
		s.disks[node] = diskFaultOf(r)
	}
}

// DiskOf returns what is wrong with the disk of a node that is ready, or "".
func (s *Board) DiskOf(n spec.Node) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch fault, heard := s.disks[n.ID]; {
	case n.Status != spec.NodeReady:
		return ""
	case heard:
		return fault
	}
	return n.DiskFault
}

// Amend returns a node with the fault of its disk.
func (s *Board) Amend(n spec.Node, r *shoalv1.ReportRequest) spec.Node {
	n.DiskFault = diskFaultOf(r)
	switch {
	case n.DiskFault == "":
		n.DiskFault, n.DiskFaultSince = "", 0
	case n.DiskFaultSince == 0:
		n.DiskFaultSince = time.Now().UnixMilli()
	}
	return n
}
