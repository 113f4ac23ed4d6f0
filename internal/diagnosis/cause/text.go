package cause

import (
	"fmt"

	"github.com/shoalnet/shoal/spec"
)

// Text returns the message of a task's cause.
func Text(c spec.Cause) string {
	text := join(Headline(c), spec.BeforeChoices, c.Arg(Choices))
	text = join(text, "; ", c.Arg(Note))
	if n := c.Arg(Restart); n != "" {
		text = join(text, "; ", "restart "+n+" in "+c.Arg(Delay))
	}
	return text
}

// Headline is Text without the arguments Choices, Note and Restart.
func Headline(c spec.Cause) string {
	switch c.Code {
	case Exited:
		return Outcome(c)
	case NotHealthyYet:
		return join("not healthy yet", ": ", Outcome(c))
	case Unhealthy:
		return spec.Unhealthy + Outcome(c)
	case NotListening:
		return spec.NotListening
	case Idle:
		return spec.Idle
	case NeverStarted:
		return spec.NeverStarted
	case NodeDown:
		if name := c.Arg(Node); name != "" {
			return "node " + name + " is down"
		}
		return "its node is down"
	case WaitsForData:
		return spec.WaitsForData + ": " + c.Arg(Detail)
	case WaitsForMove:
		return spec.WaitsForMove + " " + c.Arg(Volume) + " to " + c.Arg(Node)
	case WaitsForWriter:
		return "waits until the old writer has stopped: " + c.Arg(Detail)
	case WaitsForOld:
		return "waits for the end of the replica that it replaces"
	case NoPath:
		return "has no data path to " + c.Arg(Detail)
	case NoNetwork:
		if c.Arg(Network) == "" {
			return "can't carry overlay networks: " + c.Arg(Detail)
		}
		return "can't carry network " + c.Arg(Network) + ": " + c.Arg(Detail)
	case AddressLost:
		return "has lost its address " + c.Arg(Address)
	}
	return c.Arg(Detail)
}

// Outcome says how a program or a health check ended.
//
// Keep these words. Package access finds the output by them in texts without a cause, to hide it from viewers.
func Outcome(c spec.Cause) string {
	if code := c.Arg(ExitCode); code != "" {
		return join("exit status "+code, ": ", c.Arg(Output))
	}
	return c.Arg(Detail)
}

// Drops says what the network of a cause ShortPaths does.
func Drops(c spec.Cause) string {
	return fmt.Sprintf("drops packets longer than %s bytes, but the interfaces have an MTU of %s, "+
		"so connections hang when they send much", c.Arg(Size), c.Arg(MTU))
}

// join puts sep between two texts, unless one is empty.
func join(a, sep, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + sep + b
}
