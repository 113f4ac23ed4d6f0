package peer

import (
	"context"
	"net/url"
	"os"
	"syscall"
	"testing"
)

// TestTimeoutIsNoRefusal: net/http's error hides the timeout of a handshake.
func TestTimeoutIsNoRefusal(t *testing.T) {
	for _, cause := range []error{context.DeadlineExceeded, os.ErrDeadlineExceeded, syscall.ETIMEDOUT} {
		if err := (&url.Error{Op: "Get", Err: &HandshakeError{Err: cause}}); IsRefusal(err) {
			t.Errorf("%v counts as a refusal", err)
		}
	}
}
