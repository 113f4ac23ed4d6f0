package leader

// Bell tells who waits that something is new. It is taken before one looks, and is
// closed, and another in its place, when there is more; both under the lock of what
// it is about.
type Bell chan struct{}

// Ring wakes those who wait.
func (b *Bell) Ring() {
	close(*b)
	*b = make(Bell)
}

// Wake has whoever waits on ch, of size 1, look again. It never blocks.
func Wake(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
