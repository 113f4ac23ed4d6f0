package routecerts

import (
	"net/http"
	"strconv"
	"sync"
	"time"
)

// maxRetryAfter is the longest window of the limits of Let's Encrypt.
const maxRetryAfter = 7 * 24 * time.Hour

// retryWatcher learns for how long a CA asks one order to wait. The errors of acmez lack the headers.
type retryWatcher struct {
	*http.Transport

	mu      sync.Mutex
	status  int       // of the last response
	limited bool      // the last response with status 429 or 503 had 429
	until   time.Time // its Retry-After
}

func (w *retryWatcher) last() (limited bool, until time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.limited, w.until
}

func (w *retryWatcher) lastStatus() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.status
}

// RoundTrip implements http.RoundTripper.
func (w *retryWatcher) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := w.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.status = resp.StatusCode; w.status == http.StatusTooManyRequests || w.status == http.StatusServiceUnavailable {
		w.limited = w.status == http.StatusTooManyRequests
		w.until = parseRetryAfter(resp.Header.Get("Retry-After"), time.Now())
	}
	return resp, nil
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
