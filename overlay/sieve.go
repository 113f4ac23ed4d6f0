package overlay

import "github.com/shoalnet/shoal/internal/plane/reconcile"

// sieve keeps the routes to other nodes' endpoints out of a diff while they are as wanted. States have these routes
// in their bulk (objects.Set.AddBulk).
type sieve struct {
	want, have State
	differ     map[any]bool // keys at which their bulks may differ
}

// sift returns two States without the routes that are the same in both. It looks only at those that have changed
// since the last call, or differed then.
func (s *sieve) sift(want, have State) (State, State) {
	if s.differ == nil {
		s.differ = map[any]bool{}
	}
	for key := range want.BulkChanges(s.want.Set) {
		s.differ[key] = true
	}
	for key := range have.BulkChanges(s.have.Set) {
		s.differ[key] = true
	}
	s.want, s.have = want, have
	few := [2]State{want, have}
	for i := range few {
		if few[i].Set = few[i].Few(); len(s.differ) > 0 {
			few[i].Set = few[i].Copy()
		}
	}
	left := map[any]bool{}
	for key := range s.differ {
		w, h := want.Get(key), have.Get(key)
		if w == h && few[0].Get(key) == few[1].Get(key) {
			continue
		}
		left[key] = true
		for i, o := range []Object{w, h} {
			if o != nil {
				few[i].Add(o)
			}
		}
	}
	s.differ = left
	return few[0], few[1]
}

// makesVXLAN reports whether an operation makes a VXLAN device anew, which then needs all its routes again.
func makesVXLAN(op reconcile.Op) bool {
	o, _ := op.(Op)
	_, vxlan := o.Target.(VXLAN)
	return vxlan && o.Verb == Put && (o.Have == nil || o.Replace)
}
