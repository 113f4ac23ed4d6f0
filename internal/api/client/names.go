package client

// These are earlier names, which programs may use.

// Away is IsRetryable.
func Away(err error) bool { return IsRetryable(err) }

// Silence is DescribeUnreachable.
func Silence(err error) string { return DescribeUnreachable(err) }

// Meant is MatchRef.
func Meant(ref, id, name string) Match { return MatchRef(ref, id, name) }

// These are NoMatch, MatchPrefix, MatchName and MatchID.
const (
	NotMeant      = NoMatch
	MeantByPrefix = MatchPrefix
	MeantByName   = MatchName
	MeantByID     = MatchID
)
