// Package cause has the codes and arguments of [spec.Cause], and makes tasks' messages from them. The place that knows
// why something happened makes the cause. Others read it with package causeof, and never search the message.
package cause

import (
	"cmp"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// New returns a cause. args are names and values in turn.
func New(code string, args ...string) spec.Cause { return With(spec.Cause{Code: code}, args...) }

// Otherf returns a cause that is only a text.
func Otherf(format string, args ...any) spec.Cause {
	return New(Other, Detail, fmt.Sprintf(format, args...))
}

// With returns c with more arguments. An empty value removes one. The zero cause gets the code Other with its first
// argument.
func With(c spec.Cause, args ...string) spec.Cause {
	all := maps.Collect(c.Args.All())
	for i := 0; i+1 < len(args); i += 2 {
		all[args[i]] = args[i+1]
	}
	if c.Args = spec.NewCauseArgs(all); c.Args != (spec.CauseArgs{}) {
		c.Code = cmp.Or(c.Code, Other)
	}
	return c
}

// List returns names as the value of the argument Nodes.
func List(names ...string) string { return strings.Join(names, ",") }

// NodesOf returns the names in the argument Nodes.
func NodesOf(c spec.Cause) []string {
	return strings.FieldsFunc(c.Arg(Nodes), func(r rune) bool { return r == ',' })
}

// AtPort returns a cause with the arguments Port and Protocol.
func AtPort(code string, port uint16, protocol string) spec.Cause {
	return New(code, Port, strconv.Itoa(int(port)), Protocol, protocol)
}

// IsAt reports whether a cause is about a port at all addresses.
func IsAt(c spec.Cause, port uint16, protocol string) bool {
	return c.Arg(Port) == strconv.Itoa(int(port)) && c.Arg(Protocol) == protocol && c.Arg(Address) == ""
}

// Bounds of a cause from another node.
const (
	maxArgs  = 8
	maxName  = 64   // bytes
	maxValue = 1024 // bytes
)

// Bounded returns as much of a cause from another node as the managers store.
func Bounded(c spec.Cause) spec.Cause {
	if len(c.Code) > maxName {
		return spec.Cause{Code: Other}
	}
	args := map[string]string{}
	for name, value := range c.Args.All() {
		if len(name) <= maxName && len(args) < maxArgs {
			args[name] = strings.ToValidUTF8(value[:min(len(value), maxValue)], "")
		}
	}
	return spec.Cause{Code: c.Code, Args: spec.NewCauseArgs(args)}
}
