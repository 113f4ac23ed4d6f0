package onleader

// HeldNames returns the names under which nodes have the image of a digest.
func (s *Images) HeldNames(digest string) (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := map[string]bool{}
	for _, node := range s.images {
		if !node.digests[digest] {
			continue
		}
		for name, held := range node.names {
			if held.digest == digest && !seen[name] {
				seen[name], names = true, append(names, name)
			}
		}
	}
	return names
}

// HeldLoaded reports whether a node has an image of a whole name that came from no registry.
func (s *Images) HeldLoaded(name string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, node := range s.images {
		if held, ok := node.names[name]; ok && !held.pulled {
			return true
		}
	}
	return false
}
