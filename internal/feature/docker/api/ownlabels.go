package api

import (
	"errors"
	"net/http"

	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/spec"
)

// checkServiceLabels refuses new labels that are meant for Shoal and have no effect. It warns of unknown ones.
func checkServiceLabels(now, was spec.ServiceSpec) (warnings []string, _ error) {
	warnings, err := ownnames.Labels(now.Labels, was.Labels, ownnames.DockerService)
	more, other := ownnames.Labels(now.Task.Labels, was.Task.Labels, ownnames.Task)
	if err := errors.Join(err, other); err != nil {
		return nil, status(http.StatusBadRequest, "%v", err)
	}
	return append(warnings, more...), nil
}

// checkContainerLabels does the same for a container. It skips the labels of its image.
func checkContainerLabels(labels, image map[string]string) (warnings []string, _ error) {
	warnings, err := ownnames.Labels(labels, image, ownnames.Task)
	if err != nil {
		return nil, status(http.StatusBadRequest, "%v", err)
	}
	return warnings, nil
}
