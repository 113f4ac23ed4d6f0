package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

// statusError is an error with the HTTP status that clients know it by.
type statusError struct {
	code int
	text string
}

func (e *statusError) Error() string { return e.text }

func status(code int, format string, args ...any) error {
	return &statusError{code, fmt.Sprintf(format, args...)}
}

// lacking answers what Shoal does not have. 'docker inspect' looks on only if an error has
// the words "not supported".
func lacking(instead string) handler {
	return func(_ http.ResponseWriter, r *http.Request) error {
		return status(http.StatusNotImplemented, "%s %s is not supported: %s", r.Method, r.URL.Path, instead)
	}
}

// outOfSequence are Docker's words, which tools look for.
const outOfSequence = "rpc error: code = Unknown desc = update out of sequence"

// statusOf is what an error is to Docker's clients.
func statusOf(err error) (int, string) {
	var own *statusError
	if errors.As(err, &own) {
		return own.code, own.text
	}
	text := client.Message(err)
	if errors.Is(err, docker.ErrUnsupported) {
		return http.StatusNotImplemented, text
	}
	if errors.Is(err, client.ErrNotFound) {
		return http.StatusNotFound, text
	}
	switch connect.CodeOf(err) {
	case connect.CodeNotFound:
		return http.StatusNotFound, text
	case connect.CodeAlreadyExists:
		return http.StatusConflict, text
	case connect.CodeInvalidArgument, connect.CodeFailedPrecondition, connect.CodeOutOfRange, connect.CodeResourceExhausted:
		return http.StatusBadRequest, text
	case connect.CodeAborted:
		return http.StatusInternalServerError, outOfSequence
	case connect.CodePermissionDenied, connect.CodeUnauthenticated:
		return http.StatusForbidden, text
	case connect.CodeUnimplemented:
		return http.StatusNotImplemented, text
	case connect.CodeUnavailable, connect.CodeDeadlineExceeded:
		return http.StatusServiceUnavailable, text
	}
	return http.StatusInternalServerError, text
}

func (s *Server) fail(w http.ResponseWriter, r *http.Request, err error) {
	code, text := statusOf(err)
	if code >= http.StatusInternalServerError && code != http.StatusNotImplemented && code != http.StatusServiceUnavailable && text != outOfSequence {
		s.log.Warn("Docker's API: a request failed", "method", r.Method, "path", r.URL.Path, "error", text)
	}
	_ = answer(w, code, map[string]string{"message": printable.Indented(strings.TrimSpace(text))})
}

// absent gives an error that says that something is not there Docker's words.
func absent(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	if code, _ := statusOf(err); code == http.StatusNotFound {
		return status(http.StatusNotFound, format, args...)
	}
	return err
}

// taken gives an error that says that a name is another object's Docker's words, which tools
// look for.
func taken(err error, kind, name string) error {
	if code, _ := statusOf(err); code != http.StatusConflict {
		return err
	}
	why := ""
	if kind == "service" {
		why = "name conflicts with an existing object: "
	}
	return status(http.StatusConflict, "rpc error: code = AlreadyExists desc = %s%s %s already exists", why, kind, name)
}

// serviceTaken is taken for a new service. The error keeps its own words if something else than a service has the name.
func serviceTaken(ctx context.Context, c *client.Client, err error, name string) error {
	if !isStatus(err, http.StatusConflict) {
		return err
	}
	all, listErr := c.Services(ctx)
	if listErr == nil && !slices.ContainsFunc(all, func(v *shoalv1.Service) bool { return strings.EqualFold(v.GetSpec().GetName(), name) }) {
		return err
	}
	return taken(err, "service", name)
}

// isStatus reports whether err is an error with an HTTP status.
func isStatus(err error, code int) bool {
	if err == nil {
		return false
	}
	has, _ := statusOf(err)
	return has == code
}
