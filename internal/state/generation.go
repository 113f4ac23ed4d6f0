package state

// MayHaveRecovered reports whether a cluster can have been recovered or restored between two of its indices. It is also
// true once in a million entries.
func MayHaveRecovered(before, after uint64) bool {
	return before>>generationBits != after>>generationBits
}
