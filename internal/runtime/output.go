package runtime

// The files of a task's output in its directory. Each line is "NANOSECONDS o|e TEXT".
const (
	// OutputFile is written to. A full one gets the suffix .1, that one .2, and so on.
	OutputFile = "output.log"
	// OutputSpare begins the names of older files, of a task without limits of its own. The agent takes them away.
	OutputSpare = "output.spare-"
	// OutputDropped is empty, and has the time of the last line that was dropped.
	OutputDropped = "output.dropped"
)
