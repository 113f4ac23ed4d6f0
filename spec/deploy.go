package spec

// Kinds of records in a stack's history.
const (
	DeployFiles    = "deploy"
	DeployRollback = "rollback"
	DeployFound    = "found" // what ran when the history began
)

// Outcomes of a deploy.
const (
	DeployRunning    = "running"
	DeployDetached   = "detached" // its client has made all changes, and doesn't wait. Users see DeployRunning
	DeploySucceeded  = "succeeded"
	DeployFailed     = "failed"
	DeploySuperseded = "superseded" // a newer one has begun before its end
)

// KeptDeploys is how many deploys of a stack the managers keep, beside the last one that ran well.
const KeptDeploys = 10

// LabelOneOff marks the job that runs one command with the settings of another service. Its value is that service's name.
const LabelOneOff = "net.shoal.one-off"
