package runner

import "time"

// synRetry is when TCP repeats the first packet of a connection (RFC 6298, section 2.1).
const synRetry = time.Second

// farthest returns the round trip to the farthest node of the mesh, or 0 if all nodes are near.
func (c *Config) farthest() time.Duration {
	if c.Farthest == nil {
		return 0
	}
	return c.Farthest()
}

// routeWait returns routeTimeout for the cluster's distances. A node gets the endpoint, has the leader and a majority
// confirm it, and answers. That takes three round trips, and up to five more if a packet is lost.
func (c *Config) routeWait() time.Duration { return routeTimeout + 8*c.farthest() }

// lastArrivals returns how much longer than on a LAN a connection may take to arrive after a balancer has let go of
// its replica: it has to finish its handshake, and its first packet may have been lost.
func (c *Config) lastArrivals() time.Duration {
	if trip := c.farthest(); trip > 0 {
		return synRetry + 2*trip
	}
	return 0
}
