package api

// The kinds of a StatPathResponse.
const (
	PathMissing   = "missing"
	PathFile      = "file"
	PathDirectory = "directory" // that isn't empty
	PathEmpty     = "empty directory"
	PathOther     = "other" // like a socket or a device
)
