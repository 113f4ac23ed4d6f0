package attached

import (
	"context"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// NoteRemoteChange records that a call at one node's Docker socket has changed a container of another node.
func (s *Containers) NoteRemoteChange(
	ctx context.Context, req *shoalv1.NoteRemoteChangeRequest,
) (*shoalv1.NoteRemoteChangeResponse, error) {
	in := req.GetChange()
	clip := func(text string) string { return leader.Clip(text, leader.MaxWord) }
	_, err := s.h.Propose(ctx, state.Command{NoteRemoteChange: &spec.RemoteChange{
		Task: clip(in.GetTask()), Name: clip(in.GetName()), Action: clip(in.GetAction()), Node: clip(in.GetNode()),
		From: clip(in.GetFrom()), Replica: in.GetReplica(), At: time.Now().UnixMilli(),
	}})
	return &shoalv1.NoteRemoteChangeResponse{}, err
}
