package api

// Steps of a NoteDeployRequest.
const (
	DeployOpen   = "open"   // the first change follows
	DeployClose  = "close"  // the last change is made
	DeployForget = "forget" // the stack is removed
)

// DeployHeader names the deploy that a change belongs to, as STACK/NUMBER. The managers refuse the change if that deploy has
// ended.
const DeployHeader = "Shoal-Deploy"
