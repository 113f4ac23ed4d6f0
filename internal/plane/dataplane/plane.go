package dataplane

import (
	"context"
	"sync/atomic"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// Plane reconciles one part of the kernel with Views: the overlay, virtual IPs or published
// ports.
type Plane interface {
	Name() string
	// Wake has the plane read the kernel again.
	Wake()
	// Failed lists the objects whose last operation failed.
	Failed() []reconcile.ObjectStatus
	// Status lists all objects that were changed recently.
	Status() []reconcile.ObjectStatus
	// Last returns the newest pass.
	Last() reconcile.Pass

	// want derives the desired state from a View. changed are the parts in which the View
	// differs from the previous one. set makes that state the plane's and returns its
	// generation.
	want(v *spec.View, changed spec.Change) (set func() uint64)
	run(ctx context.Context)
	concerned(c overlay.Change) bool
}

// Loop implements Plane for a package whose desired state and kernel state both have type S.
type Loop[S any] struct {
	*reconcile.Loop[S, S]
	part[S]
	seen atomic.Pointer[S]
	// update is desired for a View that differs on some networks only; nil: the package has none.
	update func(v *spec.View, changed spec.Change, networks map[string]bool) S
	// differs reports whether a View may ask for another state than the one before; nil: it may.
	differs func(v, was *spec.View, changed spec.Change) bool
	made    S
	madeOf  *spec.View
}

// part describes a package as a Plane.
type part[S any] struct {
	name    string
	desired func(*spec.View) S
	reads   spec.Change               // the parts of a View that desired reads; 0: all
	changes func(overlay.Change) bool // reports whether the plane reads what changed in the kernel
}

func newLoop[S any](p part[S], t reconcile.Target[S, S], opt reconcile.Options) *Loop[S] {
	l := &Loop[S]{Loop: reconcile.New(p.name, t, opt), part: p}
	l.OnObserve(func(s S) { l.seen.Store(&s) })
	return l
}

// Name implements Plane.
func (l *Loop[S]) Name() string { return l.name }

func (l *Loop[S]) want(v *spec.View, changed spec.Change) (set func() uint64) {
	if l.reads != 0 && !changed.In(l.reads) {
		return l.Keep
	}
	if l.differs != nil && l.madeOf != nil && !l.differs(v, l.madeOf, changed) {
		l.madeOf = v
		return l.Keep
	}
	var s S
	if l.update != nil && l.madeOf != nil && !changed.In(spec.ChangedSelf) {
		s = l.update(v, changed, v.ChangedOn(l.madeOf))
	} else {
		s = l.desired(v)
	}
	l.made, l.madeOf = s, v
	return func() uint64 { return l.Set(s) }
}

// Seen returns the kernel state that the plane read last, or nil if it has read none.
func (l *Loop[S]) Seen() *S { return l.seen.Load() }

func (l *Loop[S]) run(ctx context.Context) { l.Run(ctx) }

func (l *Loop[S]) concerned(c overlay.Change) bool { return l.changes(c) }
