package script

import (
	"net/http/httptest"

	"github.com/shoalnet/shoal/internal/testkit/webhook"
)

// receiver starts a webhook that all machines reach.
func (s *scenario) receiver([]string) {
	s.inbox = &webhook.Inbox{}
	server := httptest.NewServer(s.inbox)
	s.Defer(server.Close)
	s.Setenv("RECEIVER", server.URL)
}
