package advice

// For a service that an import has not started.
var (
	StartImported   = define("start-imported", "svc scale %s=%s")
	ReleaseImported = define("release-imported", "svc update --constraint-rm %s %s")
	ResumeImported  = define("resume-imported", "svc update --schedule-paused=false %s")
)
