package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/moby/moby/api/types/image"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// imageHistory tells how an image was built, the last step first. What each of its layers
// takes is not known.
func (s *Server) imageHistory(w http.ResponseWriter, r *http.Request, name string) error {
	name, err := s.imageNamed(r.Context(), name)
	if err != nil {
		return err
	}
	resp, err := s.c.Node.ImageInspect(r.Context(), &shoalv1.ImageInspectRequest{Image: name})
	if err != nil {
		return absent(err, "No such image: %s", name)
	}
	out, err := historyOf(resp)
	if err != nil {
		return fmt.Errorf("configuration of image %s: %w", name, err)
	}
	return ok(w, out)
}

func historyOf(i *shoalv1.ImageInspectResponse) ([]image.HistoryResponseItem, error) {
	var config struct {
		History []struct {
			Created   time.Time
			CreatedBy string `json:"created_by"`
			Comment   string
		}
	}
	if err := json.Unmarshal(i.Config, &config); err != nil {
		return nil, err
	}
	out := []image.HistoryResponseItem{}
	for _, h := range slices.Backward(config.History) {
		out = append(out, image.HistoryResponseItem{ID: "<missing>", Created: max(h.Created.Unix(), 0), CreatedBy: h.CreatedBy, Comment: h.Comment, Tags: []string{}})
	}
	if len(out) > 0 {
		out[0].ID, out[0].Tags = i.Image.GetDigest(), tags(i.Image)
	}
	return out, nil
}
