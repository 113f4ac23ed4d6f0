package api

import (
	"net/http"
	"strings"

	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/swarm"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/docker"
)

// createConfig creates this node's config-only network.
func createConfig(s *Server, w http.ResponseWriter, r *http.Request, in network.CreateRequest, req *shoalv1.CreateNetworkRequest) error {
	m, err := s.info(r.Context())
	if err == nil && (localState(m) != swarm.LocalNodeStateActive || isManager(m)) {
		_, err = s.ownCluster(r.Context())
	}
	if err != nil {
		return err
	}
	req.IpamOptions = nil
	id, err := s.c.CreateNetworkConfig(r.Context(), req)
	if isStatus(err, http.StatusConflict) {
		return status(http.StatusConflict, "network with name %s already exists", in.Name)
	} else if err != nil {
		return err
	}
	_, warnings := docker.FitNetwork(in)
	return answer(w, http.StatusCreated, network.CreateResponse{ID: id, Warning: strings.Join(warnings, "; ")})
}
