package process

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
)

// challenges asks the agent for the answers to ACME challenges.
type challenges struct {
	mu      sync.Mutex
	agent   *net.UnixConn // nil: there is none
	last    uint64
	waiting map[uint64]chan string
}

// use replaces the connection to the agent.
func (c *challenges) use(agent *net.UnixConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.agent != nil {
		c.agent.Close()
	}
	if c.agent = agent; agent != nil {
		go c.receive(agent)
	}
}

// receive passes the agent's answers on, until the connection is closed.
func (c *challenges) receive(agent *net.UnixConn) {
	for {
		var m wire.Challenge
		if _, err := fdmsg.ReceiveFDs(agent, &m); err != nil {
			return
		}
		c.mu.Lock()
		if answer := c.waiting[m.ID]; answer != nil {
			answer <- m.Answer
			delete(c.waiting, m.ID)
		}
		c.mu.Unlock()
	}
}

// ask returns the answer to a challenge, or "" if the agent has none or can't be asked.
func (c *challenges) ask(ctx context.Context, host, token string) string {
	c.mu.Lock()
	agent := c.agent
	if agent == nil || len(c.waiting) >= wire.MaxChallenges {
		c.mu.Unlock()
		return ""
	}
	if c.waiting == nil {
		c.waiting = map[uint64]chan string{}
	}
	c.last++
	id, answer := c.last, make(chan string, 1)
	c.waiting[id] = answer
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.waiting, id)
	}()
	if agent.SetWriteDeadline(time.Now().Add(wire.ChallengeTime)) != nil ||
		fdmsg.Send(agent, wire.Challenge{ID: id, Host: host, Token: token}) != nil {
		return ""
	}
	select {
	case text := <-answer:
		return text
	case <-ctx.Done():
	case <-time.After(wire.ChallengeTime):
	}
	return ""
}
