package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/client"
)

// callTimeout bounds one call of the Engine, which itself gives up after 30 seconds.
const callTimeout = 25 * time.Second

// timedOut begins the error of a call that has taken so long.
const timedOut = "Shoal didn't finish"

// maxCall is more than the Engine sends for a container with all ports published.
const maxCall = 64 << 20

// contentType is that of answers: the Engine's plugins have a version of their own.
const contentType = "application/vnd.docker.plugins.v1+json"

// handler serves the calls of libnetwork's remote drivers. Their bodies and answers are JSON.
// An error is told in the field Err of a network driver, and Error of an address driver.
func (e *Engine) handler() http.Handler {
	mux := http.NewServeMux()
	handle(mux, "Plugin.Activate", func(context.Context, struct{}) (any, error) {
		return map[string][]string{"Implements": {"NetworkDriver", "IpamDriver"}}, nil
	})
	handle(mux, "NetworkDriver.GetCapabilities", func(context.Context, struct{}) (any, error) {
		return map[string]any{"Scope": "local", "ConnectivityScope": "global", "GwAllocChecker": true}, nil
	})
	handle(mux, "NetworkDriver.GwAllocCheck", func(context.Context, struct{}) (any, error) {
		return map[string]bool{"SkipIPv4": true, "SkipIPv6": true}, nil
	})
	handle(mux, "NetworkDriver.CreateNetwork", e.createNetwork)
	handle(mux, "NetworkDriver.DeleteNetwork", e.deleteNetwork)
	handle(mux, "NetworkDriver.CreateEndpoint", e.createEndpoint)
	handle(mux, "NetworkDriver.EndpointOperInfo", func(context.Context, struct{}) (any, error) {
		return map[string]any{"Value": map[string]string{}}, nil
	})
	handle(mux, "NetworkDriver.DeleteEndpoint", e.deleteEndpoint)
	handle(mux, "NetworkDriver.Join", e.join)
	handle(mux, "NetworkDriver.Leave", e.leave)
	for _, name := range []string{"AllocateNetwork", "FreeNetwork", "DiscoverNew", "DiscoverDelete", "ProgramExternalConnectivity", "RevokeExternalConnectivity"} {
		handle(mux, "NetworkDriver."+name, nothing)
	}
	handle(mux, "IpamDriver.GetCapabilities", func(context.Context, struct{}) (any, error) {
		return map[string]bool{"RequiresMACAddress": false, "RequiresRequestReplay": false}, nil
	})
	handle(mux, "IpamDriver.GetDefaultAddressSpaces", func(context.Context, struct{}) (any, error) {
		return map[string]string{"LocalDefaultAddressSpace": "shoal", "GlobalDefaultAddressSpace": "shoal"}, nil
	})
	handle(mux, "IpamDriver.RequestPool", e.requestPool)
	handle(mux, "IpamDriver.ReleasePool", nothing)
	handle(mux, "IpamDriver.RequestAddress", e.requestAddress)
	handle(mux, "IpamDriver.ReleaseAddress", nothing)
	return mux
}

// nothing answers a call for which there is nothing to do.
func nothing(context.Context, struct{}) (any, error) { return struct{}{}, nil }

// handle serves one call.
func handle[T any](mux *http.ServeMux, method string, fn func(context.Context, T) (any, error)) {
	mux.HandleFunc("POST /"+method, func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), callTimeout)
		defer cancel()
		var in T
		err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxCall)).Decode(&in)
		if errors.Is(err, io.EOF) { // calls without arguments
			err = nil
		}
		var out any
		if err == nil {
			out, err = fn(ctx, in)
		} else {
			err = fmt.Errorf("can't decode the request: %w", err)
		}
		if err != nil {
			text := client.Message(err)
			if ctx.Err() != nil || connect.CodeOf(err) == connect.CodeDeadlineExceeded {
				text = fmt.Sprintf("%s within %s: check with 'shoal doctor' and 'shoal node ls': %s", timedOut, callTimeout, text)
			}
			out = map[string]string{"Err": text, "Error": text}
		}
		b, err := json.Marshal(out)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		w.Header().Set("Content-Type", contentType)
		_, _ = w.Write(b) // the Engine has gone
	})
}
