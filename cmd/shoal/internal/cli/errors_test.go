package cli

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/peer"
)

// TestErrorsForPrograms checks the codes that scripts read with SHOAL_ERRORS=json.
func TestErrorsForPrograms(t *testing.T) {
	open := connect.NewError(connect.CodeUnavailable, errors.New("timed out"))
	open.Meta().Set(peer.LeftOpenHeader, "1")
	lost := connect.NewError(connect.CodeUnavailable, errors.New("lost"))
	lost.Meta().Set(peer.UnknownHeader, "1")
	for _, c := range []struct {
		err  error
		want string
	}{
		{errors.New("no"), `{"change":"none","code":"unknown","error":"no"}`},
		{fmt.Errorf("x: %w", connect.NewError(connect.CodeNotFound, errors.New("no such service"))), `{"change":"none","code":"not_found","error":"no such service"}`},
		{Pending("made"), `{"change":"pending","code":"unknown","error":"made"}`},
		{open, `{"change":"unknown","code":"unavailable","error":"timed out"}`},
		{lost, `{"change":"unknown","code":"unavailable","error":"lost"}`},
		{connect.NewError(connect.CodeUnavailable, &client.CutError{Err: errors.New("EOF")}), `{"change":"unknown","code":"unavailable","error":"lost the connection to the agent during the request (EOF), so the change may or may not have been made: check before you repeat it"}`},
	} {
		t.Setenv(errorsVar, "json")
		var b bytes.Buffer
		WriteError(&b, c.err)
		if b.String() != c.want+"\n" {
			t.Errorf("%v\ngot  %swant %s", c.err, b.String(), c.want)
		}
		t.Setenv(errorsVar, "")
		b.Reset()
		WriteError(&b, c.err)
		if want := "shoal: " + client.Message(c.err) + "\n"; b.String() != want {
			t.Errorf("for people: %q, want %q", b.String(), want)
		}
	}
}

func TestUnknownCall(t *testing.T) {
	t.Setenv(errorsVar, "")
	unknown := connect.NewError(connect.CodeUnimplemented, errors.New("there is no such API method"))
	for _, err := range []error{unknown, fmt.Errorf("task a: %w", unknown), failures{unknown}} {
		var b bytes.Buffer
		WriteError(&b, err)
		if want := "shoal: there is no such API method" + unknownCallHint + "\n"; b.String() != want {
			t.Errorf("got %q, want %q", b.String(), want)
		}
	}
}
