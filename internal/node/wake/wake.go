// Package wake tells a loop that it has work.
package wake

// Up wakes the goroutine that receives from ch, and never waits. ch has room for one signal, so
// several calls may lead to one wake-up.
func Up(ch chan struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
