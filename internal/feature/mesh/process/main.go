package process

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/trim"
	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
	"github.com/shoalnet/shoal/internal/kernel/sidecar"
)

// Dispatch runs the mesh's process if the arguments name it.
func Dispatch(args []string) (handled bool, exitCode int) {
	if len(args) < 2 || args[1] != command {
		return false, 0
	}
	fmt.Fprintln(os.Stderr, run(args[2:]))
	return true, 1
}

// server answers the agent.
type server struct {
	settings Settings
	identity string
	fail     context.CancelCauseFunc // ends the process

	mu      sync.Mutex
	carrier *carrier // nil until the agent has said who this node is
}

// run returns why the process can't go on. Its goroutines end with the process.
func run(args []string) error {
	ln, err := sidecar.Listener(command, "shoal-mesh")
	var id identity
	if err != nil || len(args) != 2 || json.Unmarshal([]byte(args[1]), &id) != nil {
		return errors.New(command + " is for the agent's use")
	}
	ctx, fail := context.WithCancelCause(context.Background())
	s := &server{settings: id.Settings, identity: args[1], fail: fail}
	time.AfterFunc(callTime, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.carrier == nil {
			fail(errors.New("the agent has ended before it set up the mesh"))
		}
	})
	go trim.Run(ctx)
	go func() {
		for {
			c, err := ln.AcceptUnix()
			if err != nil {
				fail(err)
				return
			}
			go s.serve(ctx, c)
		}
	}()
	<-ctx.Done()
	return context.Cause(ctx)
}

func (s *server) serve(ctx context.Context, conn *net.UnixConn) {
	defer conn.Close()
	var c *carrier
	var nodes []mesh.Node
	for {
		var req request
		var r reply
		files, err := fdmsg.Receive(conn, &req)
		switch {
		case err != nil:
			return
		case req.Self != nil:
			c, err = s.begin(ctx, *req.Self, *cmp.Or(req.Settings, &mesh.Settings{}), req.Identity)
		case c == nil:
			return
		case req.Settings != nil:
			c.setSettings(*req.Settings)
		case req.Nodes != nil:
			if nodes = append(nodes, *req.Nodes...); !req.More {
				c.setNodes(nodes)
				nodes = nil
			}
		case len(files) > 0:
			c.links.take(files[0])
		default:
			r.Report = new(c.report())
		}
		for _, f := range files {
			_ = f.Close() // a link has its own copy
		}
		if err != nil {
			r.Error = err.Error()
		}
		if fdmsg.Send(conn, r) != nil {
			return
		}
	}
}

// begin starts the mesh, or checks that it runs for the same node.
func (s *server) begin(ctx context.Context, self mesh.Self, set mesh.Settings, identity string) (_ *carrier, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if identity != s.identity || s.carrier != nil && s.carrier.self != self {
		return nil, errors.New("the process is of another version or another node")
	}
	if s.carrier == nil {
		s.carrier, err = start(ctx, self, set, s.settings, s.fail)
	} else {
		s.carrier.setSettings(set)
	}
	return s.carrier, err
}
