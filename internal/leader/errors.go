package leader

import (
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/rpcerr"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/ipam"
)

// Headers of answers.
const (
	// NotLeaderHeader marks an answer that says "ask another": nothing was done.
	NotLeaderHeader = "Shoal-Not-Leader"
	// WrongTokenHeader says that the token was no good.
	WrongTokenHeader = "Shoal-Wrong-Token"
)

// Invalid refuses a request for what it says.
func Invalid(err error) error { return connect.NewError(connect.CodeInvalidArgument, err) }

// Error gives a refusal its RPC code.
func Error(err error) error {
	code := connect.CodeInternal
	for _, k := range []struct {
		kind error
		code connect.Code
	}{
		{state.ErrNotFound, connect.CodeNotFound}, {state.ErrExists, connect.CodeAlreadyExists}, {state.ErrInUse, connect.CodeFailedPrecondition},
		{state.ErrInvalid, connect.CodeInvalidArgument}, {state.ErrExhausted, connect.CodeResourceExhausted}, {state.ErrConflict, connect.CodeAborted}, {state.ErrLevel, connect.CodeFailedPrecondition},
	} {
		if errors.Is(err, k.kind) {
			code = k.code
		}
	}
	if _, overlaps := errors.AsType[*ipam.OverlapError](err); overlaps {
		err = cause.Wrap(cause.New(cause.SubnetTaken), err)
	}
	return rpcerr.New(code, err)
}

// NotLeader answers what only the leader can do. The Forwarder takes the
// header as leave to ask another.
func NotLeader() error {
	err := connect.NewError(connect.CodeUnavailable, errors.New("this manager is not the leader"))
	err.Meta().Set(NotLeaderHeader, "1")
	return err
}

// LeftOpen answers when nobody knows whether a change will have been made. The
// Forwarder takes the header as leave to make the call again where that does no harm.
func LeftOpen(why error) error {
	err := connect.NewError(connect.CodeUnavailable, fmt.Errorf("timed out waiting for a majority of the managers, so the change may or may not have been made: %w", why))
	err.Meta().Set(peer.LeftOpenHeader, "1")
	return err
}

// AsError gives an error of the state its code.
func AsError(err error) error {
	if _, has := errors.AsType[*connect.Error](err); has || err == nil {
		return err
	}
	return Error(err)
}

// ErrorOf returns a result's error for the API.
func ErrorOf(r state.Result) error {
	switch {
	case r.Err == nil:
		return nil
	case errors.Is(r.Err, state.ErrAnswerGone):
		err := connect.NewError(connect.CodeDataLoss, r.Err)
		err.Meta().Set(peer.UnknownHeader, "1")
		return err
	}
	return Error(r.Err)
}

// levelError is a refusal that an upgrade of managers ends.
type levelError struct{ error }

// TooEarly returns a refusal that an upgrade of the managers ends.
func TooEarly(why error) error { return &levelError{why} }

// Is makes it an ErrLevel.
func (*levelError) Is(target error) bool { return target == state.ErrLevel }
