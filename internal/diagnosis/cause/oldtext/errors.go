package oldtext

import (
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

const port = `port (?P<port>\d+)/(?P<protocol>\w+)`

var (
	errorForms = []form{
		{cause.BadArchive, pattern(`^not an archive`)},
		{cause.TryAgain, pattern(`try again in a moment$`)},
		{cause.OlderVersion, pattern(`runs an older version`)},
		{cause.InCluster, pattern(`already in cluster`)},
		{cause.PortPublished, pattern(port + `.* is published by `)},
		{cause.PortReserved, pattern(port + ` `)},
		{cause.InUse, pattern(` is used by `)},
		{cause.NoFile, pattern(`executable file not found|no such file`)},
		{cause.NoPermission, pattern(`permission denied`)},
	}
	faultForms = []form{
		{cause.NoScheduler, pattern(`its load balancing needs the kernel module`)},
		{cause.PortHeld, pattern(port)},
	}
	copyForm = form{cause.NoFile, pattern(`no such file|not found|does not exist`)}
	pullForm = form{cause.PullRetry, pattern(`^(?P<detail>.*: trying again in [0-9a-z.]+)$`)}
)

// Error returns the cause of an error of the API.
func Error(message string) spec.Cause { return read(message, errorForms...) }

// Fault returns the cause of what a node can't do for a service or task.
func Fault(message string) spec.Cause { return read(message, faultForms...) }

// Copy returns the cause of a failed copy of files.
func Copy(message string) spec.Cause { return read(message, copyForm) }

// Pull returns the cause of a line of a pull's progress.
func Pull(progress string) spec.Cause { return read(progress, pullForm) }
