package client

import (
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// Shoal itself uses none of these names. They stay for the programs that do.

// Away is [IsRetryable].
func Away(err error) bool { return IsRetryable(err) }

// Silence is [DescribeUnreachable].
func Silence(err error) string { return DescribeUnreachable(err) }

// Meant is [MatchRef].
func Meant(ref, id, name string) Match { return MatchRef(ref, id, name) }

// These are NoMatch, MatchPrefix, MatchName and MatchID.
const (
	NotMeant      = NoMatch
	MeantByPrefix = MatchPrefix
	MeantByName   = MatchName
	MeantByID     = MatchID
)

// VersionsLevel is the feature level from which secrets and configs can get new versions. Every supported cluster has it.
const (
	VersionsLevel = 8
)

// WaitsForData splits the message of a replica that waits for its data into the reason, and the user's choices. It
// returns false for any other message. Prefer the cause in the task's status, which has both.
func WaitsForData(message string) (why, choices string, ok bool) {
	if !strings.HasPrefix(message, spec.WaitsForData+": ") {
		return "", "", false
	}
	return strings.Cut(message, spec.BeforeChoices)
}
