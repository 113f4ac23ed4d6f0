package cause

import "github.com/shoalnet/shoal/spec"

// Withheld stands for a detail that the reader may not see.
const Withheld = "details hidden"

// Public returns as much of a task's cause as everybody may see. It leaves out the texts that a program, a mount or a
// variable can have written. So it keeps a detail only for the codes that are known to have none.
func Public(c spec.Cause) spec.Cause {
	c = With(c, Output, "", Note, "")
	switch c.Code {
	case Progress, NoImage, OutOfMemory, LeaseOver, NoNode, WaitsForData, WaitsForTurn, WaitsForWriter, NoPath, NoNetwork:
		return c
	}
	if c = With(c, Choices, ""); c.Arg(Detail) != "" {
		c = With(c, Detail, Withheld)
	}
	return c
}

// Progressf returns the cause for a step of a task's life. Its text is public, so it must not quote an error.
func Progressf(format string, args ...any) spec.Cause {
	return New(Progress, Detail, Otherf(format, args...).Arg(Detail))
}
