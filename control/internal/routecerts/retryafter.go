package routecerts

import (
	"net/http"
	"strconv"
	"sync"
	"time"

	"go.uber.org/zap/zapcore"
)

// maxRetryAfter is the longest window of the limits of Let's Encrypt.
const maxRetryAfter = 7 * 24 * time.Hour

// retryWatcher learns for how long a CA asks one order to wait. certmagic has no access to its HTTP client, and its
// errors lack the headers. But it logs each response, so the watcher is the order's log.
type retryWatcher struct {
	mu      sync.Mutex
	limited bool      // the last such response had status 429, and not 503
	until   time.Time // its Retry-After
}

func (w *retryWatcher) last() (limited bool, until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.limited, w.until
}

// Enabled implements zapcore.Core.
func (*retryWatcher) Enabled(zapcore.Level) bool { return true }

// With implements zapcore.Core.
func (w *retryWatcher) With([]zapcore.Field) zapcore.Core { return w }

// Check implements zapcore.Core.
func (w *retryWatcher) Check(e zapcore.Entry, c *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	return c.AddCore(e, w)
}

// Sync implements zapcore.Core.
func (*retryWatcher) Sync() error { return nil }

// Write implements zapcore.Core.
func (w *retryWatcher) Write(_ zapcore.Entry, fields []zapcore.Field) error {
	var status int64
	var header http.Header
	for _, f := range fields {
		switch f.Key {
		case "status_code":
			status = f.Integer
		case "response_headers":
			header, _ = f.Interface.(http.Header)
		}
	}
	if status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.limited, w.until = status == http.StatusTooManyRequests, parseRetryAfter(header.Get("Retry-After"), time.Now())
	}
	return nil
}

// parseRetryAfter reads seconds or a date, and returns the zero time for anything else.
func parseRetryAfter(text string, now time.Time) time.Time {
	if seconds, err := strconv.ParseUint(text, 10, 64); err == nil {
		return now.Add(time.Duration(min(seconds, uint64(maxRetryAfter/time.Second))) * time.Second)
	}
	if at, err := http.ParseTime(text); err == nil {
		return now.Add(min(at.Sub(now), maxRetryAfter))
	}
	return time.Time{}
}
