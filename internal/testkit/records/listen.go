package records

import (
	"context"
	"encoding/json"
	"net"
	"sync"

	"github.com/shoalnet/shoal/internal/testkit/app"
)

// Listen takes the programs' reports at a socket, until stop is called. It is for a caller without a witness of its own.
func (o *Observer) Listen(socket string) (stop func(), _ error) {
	ln, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			wg.Go(func() { o.follow(ctx, conn) })
		}
	})
	return func() {
		ln.Close()
		cancel()
		wg.Wait()
	}, nil
}

func (o *Observer) follow(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	for in, out := json.NewDecoder(conn), json.NewEncoder(conn); ; {
		var r app.Report
		if in.Decode(&r) != nil {
			return
		}
		o.Note(r)
		_ = out.Encode(app.Proceed) // the program may have ended
	}
}
