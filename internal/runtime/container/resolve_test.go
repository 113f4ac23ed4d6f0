package container

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
)

// TestResolveWithACopy: the cluster's copy of an image stands in only for a registry that gives no digest in time, and
// the caller hears of that.
func TestResolveWithACopy(t *testing.T) {
	const old = "sha256:old"
	pulled, loaded := runtime.ImageSource{Digest: old, Pulled: time.Now()}, runtime.ImageSource{Digest: old}
	answer := func(code int) func(http.ResponseWriter, *http.Request) bool {
		return func(w http.ResponseWriter, _ *http.Request) bool { w.WriteHeader(code); return true }
	}
	slow := func(_ http.ResponseWriter, r *http.Request) bool {
		return !sleep.For(r.Context(), reachTime+reachTime/4)
	}
	for name, c := range map[string]struct {
		first          func(http.ResponseWriter, *http.Request) bool
		held           runtime.ImageSource
		silent         bool // the registry has timed out a moment ago
		digest, reason string
	}{
		"slow":              {first: slow, held: pulled, digest: digest.FromString("{}").String()},
		"silent again":      {first: slow, held: pulled, silent: true, digest: old, reason: "timed out"},
		"silent and loaded": {first: slow, held: loaded, silent: true, digest: old, reason: "timed out"},
		"gone":              {first: answer(http.StatusNotFound), held: pulled, digest: old, reason: "is not in registry"},
		"never there":       {first: answer(http.StatusNotFound), held: loaded, digest: old},
		"failing":           {first: answer(http.StatusNotImplemented), held: loaded, digest: old, reason: "fails"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			host := strings.TrimPrefix(newHost(t, c.first).URL, "http://")
			e, image := &Executor{cfg: Config{Pull: RegistryConfig{Stall: time.Minute}}}, host+"/app:1"
			if c.silent {
				e.silent.add(host)
			}
			found, err := e.resolve(t.Context(), image, image, "", c.held)
			if err != nil || found.Ref != image+"@"+c.digest {
				t.Fatalf("got %+v, %v, want digest %s", found, err, c.digest)
			}
			if why := found.RegistryError; (why == nil) != (c.reason == "") || why != nil && !strings.Contains(why.Error(), c.reason) {
				t.Errorf("the registry's error is %v, want %q", why, c.reason)
			}
		})
	}
}

// TestDialGivesUpEarly: a registry that drops packets costs only reachTime, and is not tried again.
func TestDialGivesUpEarly(t *testing.T) {
	got := &transfer{reachTime: time.Millisecond}
	_, err := got.dial(t.Context(), time.Hour, func(ctx context.Context) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	if !errors.Is(err, errUnreached) || errors.Is(err, context.DeadlineExceeded) || got.reached.Load() {
		t.Errorf("got %v", err)
	}
}
