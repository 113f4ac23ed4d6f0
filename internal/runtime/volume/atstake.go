package volume

import "context"

// AtStake returns a volume, and whether removing it may delete files. The files of a volume with options stay on their
// own file system. The caller has the volume's lock, as the function that RemoveUnused calls does.
func (s *Store) AtStake(ctx context.Context, name string) (Volume, bool) {
	if err := s.adopt(ctx, name); err != nil {
		return Volume{}, true
	}
	v, err := s.Get(name)
	if err != nil {
		return Volume{}, false // the removal fails in the same way
	}
	return v, v.Plugin != "" || !v.Elsewhere() && !s.isEmpty(v)
}
