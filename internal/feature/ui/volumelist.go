package ui

import (
	"context"
	"net/http"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// volumeRow is a volume on one node.
type volumeRow struct {
	Name     string   `json:"name"`
	Node     string   `json:"node"` // ID
	NodeName string   `json:"nodeName"`
	Stack    string   `json:"stack,omitempty"`
	Empty    bool     `json:"empty,omitempty"`
	Mounted  bool     `json:"mounted,omitempty"` // its files are on another file system
	Writers  []string `json:"writers,omitempty"` // names of services
}

// volumes answers with the volumes that match a search.
func (s *Server) volumes(w http.ResponseWriter, r *http.Request, _ *session) error {
	all, err := s.copies.get(s.ctx, "", s.readCopies)
	if err != nil {
		return err
	}
	return reply(w, matching(r, all, func(v volumeRow) []string {
		return append([]string{v.Name, v.NodeName, v.Stack}, v.Writers...)
	}))
}

func (s *Server) readCopies(ctx context.Context) (rows []volumeRow, keep time.Duration, err error) {
	known, err := s.cfg.Client.Volumes(ctx, &shoalv1.ListVolumesRequest{Copies: true})
	for _, v := range known.GetCopies() {
		rows = append(rows, volumeRow{
			Name: v.GetName(), Node: v.GetNode(), NodeName: v.GetNodeName(), Stack: v.GetStack(),
			Empty: v.GetEmpty(), Mounted: v.GetMounted(), Writers: v.GetWriters(),
		})
	}
	return rows, time.Duration(len(rows)) * perObject, err
}
