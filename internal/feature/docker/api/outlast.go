package api

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"time"
)

// outlastTime bounds a request that outlasts its server.
const outlastTime = 3 * time.Minute

// outlasting answers a request even if it ends its own server. A container's socket is served by the node's present
// life in a cluster, which init and join end.
func outlasting(h http.HandlerFunc) handler {
	return func(w http.ResponseWriter, r *http.Request) error {
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return status(http.StatusBadRequest, "the request can't be read: %v", err)
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			h(w, r)
			return nil
		}
		defer func() { _ = conn.Close() }()
		ctx, cancel := context.WithTimeout(context.WithoutCancel(r.Context()), outlastTime)
		defer cancel()
		kept := &keptAnswer{header: w.Header(), code: http.StatusOK}
		h(kept, r.WithContext(ctx))
		_ = conn.SetWriteDeadline(time.Now().Add(askTime))
		_ = (&http.Response{ // the client may be gone
			StatusCode: kept.code, ProtoMajor: 1, ProtoMinor: 1, Header: kept.header, Close: true,
			Body: io.NopCloser(&kept.body), ContentLength: int64(kept.body.Len()),
		}).Write(conn)
		return nil
	}
}

// keptAnswer is a ResponseWriter that keeps its answer in memory.
type keptAnswer struct {
	header http.Header
	code   int
	body   bytes.Buffer
}

func (k *keptAnswer) Header() http.Header         { return k.header }
func (k *keptAnswer) WriteHeader(code int)        { k.code = code }
func (k *keptAnswer) Write(b []byte) (int, error) { return k.body.Write(b) }
