package services

import (
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// explainRollback returns the error for a rollback of a service that failed with err. If the previous version uses
// something that was removed, err has only its ID, which no list shows any more.
func explainRollback(v spec.Service, err error) error {
	gone, ok := errors.AsType[*state.NotFoundError](err)
	if !ok || v.Previous == nil {
		return err
	}
	name := gone.Ref
	for _, r := range slices.Concat(v.Previous.Task.Secrets, v.Previous.Task.Configs) {
		if r.ID == gone.Ref {
			name = r.Name
		}
	}
	return connect.NewError(connect.CodeNotFound, fmt.Errorf("service %s can't be rolled back, because its previous version uses %s %s, "+
		"which was removed: create that again, and deploy the previous settings, or set them with 'shoal svc update'", v.Spec.Name, gone.Kind, name))
}
