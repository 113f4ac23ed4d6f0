package spec

// What a service needs an image for.
const (
	ImageCurrent  = "current"  // its spec names the image
	ImageCanary   = "canary"   // its canary does
	ImagePrevious = "previous" // a rollback returns to the image
	ImageOfTask   = "task"     // a replica of an earlier version has not been replaced yet
)
