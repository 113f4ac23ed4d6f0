package gossip

import "github.com/shoalnet/shoal/spec"

// AllEndpoints returns the endpoints of members that are not dead. It indexes the field Endpoints anew in each call.
func (s *Snapshot) AllEndpoints() *spec.Roster {
	if len(s.Endpoints) > 0 {
		return spec.NewRoster(s.Endpoints)
	}
	return s.Roster
}

// listing keeps a Roster in line with records.
type listing struct {
	roster  *spec.Roster
	records map[*record]listed
}

// listed is what the Roster has of a record.
type listed struct {
	edits     uint64
	endpoints []*spec.Endpoint // they point into entries, which never change
}

// update returns the Roster of some records. It looks only into those that have changed since the last call.
func (l *listing) update(shown []*record) *spec.Roster {
	var put, remove []*spec.Endpoint
	next := make(map[*record]listed, len(shown))
	for _, r := range shown {
		was, known := l.records[r]
		if delete(l.records, r); known && was.edits == r.edits {
			next[r] = was
			continue
		}
		is, left := listed{edits: r.edits}, map[*spec.Endpoint]bool{}
		for _, e := range was.endpoints {
			left[e] = true
		}
		for _, e := range r.entries {
			if e.gone {
				continue
			}
			if is.endpoints = append(is.endpoints, &e.ep); !left[&e.ep] {
				put = append(put, &e.ep)
			}
			delete(left, &e.ep)
		}
		for e := range left {
			remove = append(remove, e)
		}
		next[r] = is
	}
	for _, was := range l.records {
		remove = append(remove, was.endpoints...)
	}
	l.records, l.roster = next, l.roster.Edit(put, remove)
	return l.roster
}
