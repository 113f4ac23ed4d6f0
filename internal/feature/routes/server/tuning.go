package server

import "runtime"

// This file saves CPU time in net/http's HTTP/2, which has a goroutine for each request and for each write.

// requestStack is most of the stack that a request needs, in bytes.
const requestStack = 10 << 10

// growStack has the runtime enlarge the stack while that is shallow. Otherwise it is copied twice with all its frames.
//
//go:noinline
func growStack(i int) byte {
	var room [requestStack]byte
	return room[i]
}

// Write lets the connection's other requests go on first. Their frames then share the next write.
func (p *peer) Write(b []byte) (int, error) {
	if p.requests.Load() > p.streams.Load()+1 {
		runtime.Gosched()
	}
	return p.Conn.Write(b)
}
