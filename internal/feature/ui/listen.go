package ui

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"
)

// maxConnections of one listener keeps browsers from using up the agent's file descriptors.
const maxConnections = 1024

// Serve serves the page until ctx ends, and closes the listener. It uses TLS, except on a unix
// socket, and on a loopback address if the user named no certificate.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	defer ln.Close()
	srv := &http.Server{Handler: s, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: time.Minute,
		MaxHeaderBytes: 64 << 10, ErrorLog: slog.NewLogLogger(s.cfg.Log.Handler(), slog.LevelDebug)}
	defer context.AfterFunc(ctx, func() { srv.Close() })()
	serve := srv.Serve
	if at, ok := ln.Addr().(*net.TCPAddr); ok && (!at.IP.IsLoopback() || s.cfg.TLS.Cert != "") {
		certs := &certificates{cfg: s.cfg, addr: at.IP}
		if _, err := certs.current(nil); err != nil {
			return err
		}
		srv.TLSConfig = &tls.Config{GetCertificate: certs.current, MinVersion: tls.VersionTLS12}
		serve = func(ln net.Listener) error { return srv.ServeTLS(ln, "", "") }
		s.cfg.Log.Info("serving the web UI", "url", "https://"+at.String())
	} else if ok {
		s.cfg.Log.Info("serving the web UI", "url", "http://"+at.String())
	}
	if err := serve(netutil.LimitListener(ln, maxConnections)); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
