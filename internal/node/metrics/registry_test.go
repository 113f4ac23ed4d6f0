package metrics

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// gone is the connection of a scraper that has left.
type gone struct{ http.ResponseWriter }

func (gone) Write([]byte) (int, error) { return 0, context.Canceled }

func TestScraperThatLeavesIsNoError(t *testing.T) {
	var log bytes.Buffer
	m := New("test", func(Sink) {}, slog.New(slog.NewTextHandler(&log, nil)))
	scrape := m.scrapes()
	scrape.ServeHTTP(gone{httptest.NewRecorder()}, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	next := httptest.NewRecorder()
	scrape.ServeHTTP(next, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	if want := `promhttp_metric_handler_errors_total{cause="encoding"} 0` + "\n"; !strings.Contains(next.Body.String(), want) {
		t.Errorf("the next scrape lacks %q", want)
	}
	if log.Len() > 0 {
		t.Errorf("the agent logged:\n%s", &log)
	}
}
