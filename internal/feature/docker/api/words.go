package api

import (
	"net/http"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/docker/internal/containers"
)

// This file gives errors the statuses and words by which Docker's clients tell them apart.

// notImage gives the status 400 to a missing object that a new container names. Clients take each 404 of a creation for
// a missing image, and pull that.
func notImage(err error) error {
	if !isStatus(err, http.StatusNotFound) {
		return err
	}
	_, text := statusOf(err)
	return status(http.StatusBadRequest, "%s", text)
}

// reworded returns a refusal with Docker's words in the place of Shoal's.
func reworded(err error, shoals, dockers string) error {
	if !isStatus(err, http.StatusBadRequest) {
		return err
	}
	_, text := statusOf(err)
	return status(http.StatusBadRequest, "%s", strings.Replace(text, shoals, dockers, 1))
}

// shownName returns the name by which a container knows a network.
func shownName(n *shoalv1.Network) string {
	if isNodeBridge(n) {
		return containers.Bridge
	}
	return n.GetName()
}

// notConnected gives a refused disconnection Docker's words, if the container isn't on the network. They differ for a
// container that runs.
func notConnected(err error, n *shoalv1.Network, c containers.Container) error {
	on := func(a *shoalv1.Attachment) bool { return a.GetNetwork() == n.GetId() && a.GetLeaving() == 0 }
	switch {
	case !isStatus(err, http.StatusBadRequest) || c.Task == nil || slices.ContainsFunc(c.GetAttachments(), on):
		return err
	case c.Runs():
		return status(http.StatusBadRequest, "container %s is not connected to network %s", c.GetId(), shownName(n))
	}
	return status(http.StatusBadRequest, "container %s is not connected to the network %s", c.GetId(), shownName(n))
}
