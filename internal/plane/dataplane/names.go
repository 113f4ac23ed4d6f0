package dataplane

import (
	"context"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// NamesLoop is the loop that keeps a name server in another process up to date. A reconcile.Loop implements it.
type NamesLoop interface {
	Keep() uint64
	Run(ctx context.Context)
	Wake()
	Failed() []reconcile.ObjectStatus
	Status() []reconcile.ObjectStatus
	Last() reconcile.Pass
}

// namesPlane implements Plane, so that a View counts as applied only when the name server has it.
type namesPlane struct{ NamesLoop }

func (namesPlane) Name() string { return "dns" }

// want derives nothing, because Sources.Names has got the View.
func (p namesPlane) want(*spec.View, spec.Change) (set func() uint64) { return p.Keep }

func (p namesPlane) run(ctx context.Context) { p.Run(ctx) }

func (namesPlane) concerned(overlay.Change) bool { return false }
