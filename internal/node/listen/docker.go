package listen

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/api/access"
)

// connKeeper is a handler that keeps something for each connection.
type connKeeper interface {
	ConnContext(ctx context.Context, c net.Conn) context.Context
}

// ServeDocker serves Docker's API at a socket until ctx ends, with its connections that were
// taken over.
func ServeDocker(ctx context.Context, wg *sync.WaitGroup, ln net.Listener, h http.Handler, log *slog.Logger) {
	srv := &http.Server{Handler: h, ReadHeaderTimeout: 30 * time.Second, BaseContext: func(net.Listener) context.Context { return ctx }}
	if own, ok := h.(connKeeper); ok {
		srv.ConnContext = own.ConnContext
	}
	srv.ConnContext = Identify(access.ViaDocker, srv.ConnContext)
	wg.Go(func() {
		if err := srv.Serve(ln); err != nil && !errors.Is(err, http.ErrServerClosed) {
			log.Error("the socket of Docker's API closed", "error", err)
		}
	})
	wg.Go(func() {
		<-ctx.Done()
		srv.Close()
	})
}
