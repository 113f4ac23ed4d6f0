// Package pace stretches the time between the messages of nodes and their leader in a large cluster.
package pace

import "time"

// Reports returns by what a large cluster multiplies the time between reports without news. Up
// to 1,000 nodes, the leader gets at most 200 of them a second.
func Reports(nodes int) time.Duration { return time.Duration(min(max((nodes+199)/200, 2), 5)) }

// Stream returns by what the time between signs of life on an assignment stream is multiplied.
// In a large cluster the connection and the reports find out that the leader is gone.
func Stream(large bool) time.Duration {
	if large {
		return 15
	}
	return 1
}
