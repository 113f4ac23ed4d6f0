package ui

import (
	"context"
	"net/http"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// addressRow is a floating address with the nodes that have it.
type addressRow struct {
	Name      string   `json:"name"`
	Addrs     []string `json:"addrs"`
	Announce  string   `json:"announce"`
	Holders   []string `json:"holders,omitempty"`
	Standbys  []string `json:"standbys,omitempty"`
	Obstacles string   `json:"obstacles,omitempty"` // of the other nodes
	Services  []string `json:"services,omitempty"`
}

func toAddress(a *shoalv1.Address) addressRow {
	s := a.GetStatus()
	row := addressRow{
		Name: a.GetName(), Addrs: a.GetAddrs(), Announce: a.GetAnnounce(),
		Holders: s.GetHolders(), Standbys: s.GetStandbys(), Services: s.GetServices(),
	}
	if len(s.GetObstacles()) > 0 {
		row.Obstacles = prose.Clip(client.Obstacles(a), prose.MaxHint)
	}
	return row
}

// addresses answers with all floating addresses.
func (s *Server) addresses(w http.ResponseWriter, r *http.Request, _ *session) error {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	all, err := s.cfg.Client.Addresses(ctx)
	if err != nil {
		return err
	}
	rows := make([]addressRow, len(all))
	for i, a := range all {
		rows[i] = toAddress(a)
	}
	return reply(w, rows)
}
