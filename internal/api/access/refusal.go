package access

import (
	"cmp"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/spec"
)

// Refusal returns the error for a call that a user may not make.
func Refusal(format string, args ...any) error {
	err := connect.NewError(connect.CodePermissionDenied, fmt.Errorf(format, args...))
	err.Meta().Set(refusedHeader, "1")
	return err
}

const refusedHeader = "Shoal-Refused"

// IsRefusal reports whether an error comes from Refusal. Other errors can have the same code.
func IsRefusal(err error) bool {
	wire, ok := errors.AsType[*connect.Error](err)
	return ok && wire.Meta().Get(refusedHeader) != ""
}

// Admit returns an error unless the user's role may make a call. action names the call in that error.
func Admit(u spec.User, c calls.Call, action string) error {
	switch action = cmp.Or(action, c.Action); {
	case u.HasRole(c.Role):
		return nil
	case c.Role == "":
		return Refusal("user %s may not do that (%s): it needs the socket of a node, so run it there or through an "+
			"ssh:// context", u.Name, action)
	}
	return Refusal("user %s may not do that (%s): it needs the role %s, and %[1]s has the role %[4]s",
		u.Name, action, c.Role, u.Role)
}
