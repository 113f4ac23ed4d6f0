package server

import (
	"net/http"
	"strconv"
	"strings"
	"sync"

	"github.com/klauspost/compress/gzip"
	"golang.org/x/net/http/httpguts"
)

// minCompressed is the size of a body below which compression saves no packet.
const minCompressed = 1024

var compressors = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// compressible reports whether a Content-Type is text. Event streams are left alone, because some clients and proxies
// buffer them when they are compressed.
func compressible(contentType string) bool {
	kind, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	kind = strings.TrimSpace(kind)
	for _, end := range []string{"json", "/xml", "+xml", "javascript", "/wasm", "yaml", "font/ttf", "font/otf"} {
		if strings.HasSuffix(kind, end) && !strings.HasPrefix(kind, "application/grpc") {
			return true
		}
	}
	return strings.HasPrefix(kind, "text/") && kind != "text/event-stream"
}

func acceptsGzip(r *http.Request) bool {
	for coding := range strings.SplitSeq(strings.ToLower(strings.Join(r.Header["Accept-Encoding"], ",")), ",") {
		if name, weight, weighted := strings.Cut(coding, ";"); strings.TrimSpace(name) == "gzip" {
			q, _ := strconv.ParseFloat(strings.TrimPrefix(strings.TrimSpace(weight), "q="), 64)
			return !weighted || q > 0
		}
	}
	return false
}

// compresses reports whether a response is to be compressed, and changes its headers h for that.
func (x *exchange) compresses(resp *http.Response, h http.Header) bool {
	if !x.route.options.Compress || x.asks || h["Content-Encoding"] != nil || !compressible(h.Get("Content-Type")) ||
		httpguts.HeaderValuesContainsToken(h["Cache-Control"], "no-transform") {
		return false
	}
	if !httpguts.HeaderValuesContainsToken(h["Vary"], "Accept-Encoding") {
		h.Add("Vary", "Accept-Encoding")
	}
	if resp.ContentLength >= 0 && resp.ContentLength < minCompressed || resp.StatusCode == http.StatusPartialContent ||
		x.r.Method == http.MethodHead || !acceptsGzip(x.r) {
		return false
	}
	h.Set("Content-Encoding", "gzip")
	h.Del("Content-Length")
	h.Del("Accept-Ranges")
	if tag := h.Get("Etag"); strings.HasPrefix(tag, `"`) {
		h.Set("Etag", "W/"+tag) // the bytes are others now
	}
	return true
}
