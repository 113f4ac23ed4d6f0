package calls

import (
	"strings"
	"time"
)

// RememberedFor is how long the managers remember the ID of a call at least. No call is repeated later than that.
const RememberedFor = 5 * time.Minute

// Changes reports whether the call at a path lets a user change the managers' state. Such a call has an ID, and takes
// effect once.
func Changes(path string) bool {
	c := Of(path)
	return strings.HasPrefix(path, prefix+"Control/") && c.Role != nobody && c.Has(Audited) &&
		!c.Has(ClientRetries|NodeRetries)
}
