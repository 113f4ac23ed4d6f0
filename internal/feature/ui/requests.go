package ui

import (
	"context"
	"net/http"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/requests"
)

// lastHour is the traffic of a service on all nodes.
type lastHour struct {
	At      int64                             `json:"at"`      // in the last minute
	Minutes [requests.Minutes]requests.Counts `json:"minutes"` // the oldest first
	Missing []string                          `json:"missing,omitempty"`
}

// requests answers with a service's traffic. All nodes are asked: any of them may have had a
// replica or a refused client in the last hour.
func (s *Server) requests(w http.ResponseWriter, r *http.Request, _ *session) error {
	c, id := s.cfg.Client, r.PathValue("id")
	hour, err := s.hours.get(s.ctx, id, func(ctx context.Context) (*lastHour, time.Duration, error) {
		if _, err := s.serviceByID(ctx, id); err != nil {
			return nil, 0, err
		}
		nodes, _, err := c.Nodes(ctx)
		if err != nil {
			return nil, 0, err
		}
		hour := &lastHour{At: time.Now().UnixMilli()}
		hour.Missing = askNodes(ctx, nodes, &shoalv1.RequestsRequest{Service: id}, c.Node.Requests, hour.add)
		return hour, time.Duration(len(nodes)) * perNode, nil
	})
	if err != nil {
		return err
	}
	return reply(w, hour)
}

func (h *lastHour) add(_ *shoalv1.NodeInfo, resp *shoalv1.RequestsResponse) {
	for _, m := range resp.Minutes {
		if m.Age < requests.Minutes {
			sum := &h.Minutes[requests.Minutes-1-m.Age]
			*sum = sum.Plus(requests.Counts{Accepted: m.Accepted, Refused: m.Refused, Reset: m.Resets, Dropped: m.Dropped, Received: m.ReceivedBytes, Sent: m.SentBytes})
		}
	}
}
