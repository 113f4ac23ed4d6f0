// Package onleader compares the two versions of a service for the leader. A [Tally] adds up what the nodes count, and
// [Judge] decides from the sums whether to promote the canary or to roll it back.
package onleader

import (
	"fmt"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// Limits of the rules, which docs/guides/canaries.md states.
const (
	// fewSamples is the number of requests or connections below which an error rate says little.
	fewSamples = 20
	// crashLoop is how many more failed replicas than the old version's end a canary at once.
	crashLoop = 3
	// afterFailure is for how long a canary may lack ready replicas after one has failed.
	afterFailure = 10 * time.Second
	// leastStart is the least time that a canary gets for its start.
	leastStart = 2 * time.Minute
	// longest is how many times as long as asked for a canary is watched until it answers its first request.
	longest = 3
)

// Case holds the facts about a canary.
type Case struct {
	spec.CanaryProgress
	Auto time.Duration // for how long the versions are to be compared
	// Start is how long a replica may take to become ready.
	Start                    time.Duration
	OldReplicas, NewReplicas int
	OldWaiting, NewWaiting   uint64 // requests that have had no response for a second, and still wait
	LastFailure              string // how the last replica of the canary failed
	Unplaced                 string // why a replica of the canary has no node
}

// Judge returns spec.CanaryPromoted or spec.CanaryRolledBack with the reason, or "" if it is too early.
func Judge(c Case) (verdict, reason string) {
	over := c.Watched >= c.Auto
	if why := c.failing(over); why != "" {
		return spec.CanaryRolledBack, why
	}
	kinds := []comparison{
		{"requests failed", rate{c.Old.Errors, c.Old.Requests}, rate{c.New.Errors, c.New.Requests}},
		{"connections were refused or reset", refusals(c.Old), refusals(c.New)},
	}
	if over && c.NewWaiting > 0 {
		kinds[0] = comparison{"requests failed or are unanswered",
			rate{c.Old.Errors + c.OldWaiting, c.Old.Requests + c.OldWaiting},
			rate{c.New.Errors + c.NewWaiting, c.New.Requests + c.NewWaiting}}
	}
	for _, k := range kinds {
		if k.clearlyWorse() || over && k.worse() {
			return spec.CanaryRolledBack, fmt.Sprintf("after %s, %s", c.Watched.Round(time.Second), k)
		}
	}
	if !over {
		return "", ""
	}
	// Accepted connections say nothing of a program that hangs.
	oneWay := c.Old.Answered == 0 && c.Old.Unanswered > 0 // as with logs or metrics
	switch requests := kinds[0]; {
	case requests.new.total > requests.new.errors:
	case requests.new.total+requests.old.total == 0 && (c.New.Answered > 0 || oneWay || c.Old.Answered+c.New.Unanswered == 0):
	case requests.new.total == 0 && c.New.Answered == 0 && c.New.Unanswered > 0:
		return spec.CanaryRolledBack, fmt.Sprintf("it has answered no connection: in %s it accepted %d, and sent nothing",
			c.Watched.Round(time.Second), c.New.Connections)
	case requests.new.total > 0:
		return spec.CanaryRolledBack, fmt.Sprintf("it has answered no request well: after %s, %s", c.Auto, requests)
	case requests.old.total < 100*fewSamples && c.Watched < longest*c.Auto:
		return "", ""
	default:
		return spec.CanaryRolledBack, fmt.Sprintf("it is untested: in %s the old version got all traffic (%s)",
			c.Watched.Round(time.Second), c.Old)
	}
	for _, k := range kinds {
		if k.new.total >= fewSamples {
			return spec.CanaryPromoted, fmt.Sprintf("in %s, %s", c.Auto, k)
		}
	}
	for _, k := range kinds {
		if k.new.total == 0 && k.old.total >= 100*fewSamples {
			return spec.CanaryRolledBack, fmt.Sprintf("it is untested: in %s the old version got all traffic (%s)",
				c.Auto, c.Old)
		}
	}
	return spec.CanaryPromoted, fmt.Sprintf("its replicas ran for %s, but had too little traffic to compare error rates "+
		"(new version: %s; old version: %s)", c.Auto, c.New, c.Old)
}

// failing returns why the canary's replicas disqualify it; "" if they don't.
func (c Case) failing(over bool) string {
	// What the old version's failures would be with as few replicas: a database that is down makes both fail.
	usual := float64(c.Old.Failures) * float64(c.NewReplicas) / float64(max(c.OldReplicas, 1))
	failed := float64(c.New.Failures)
	switch {
	case failed >= 2*usual+crashLoop, failed > 2*usual && (over || c.Unready >= afterFailure):
		return fmt.Sprintf("failed replicas: %d of the new version, %d of the old; the last: %s",
			c.New.Failures, c.Old.Failures, c.LastFailure)
	case c.Unready < max(c.Start, leastStart):
		return ""
	case c.Unplaced != "":
		return "a replica has no node: " + c.Unplaced
	}
	return fmt.Sprintf("its replicas were not ready for %s", c.Unready.Round(time.Second))
}

func refusals(c spec.CanaryCounts) rate { return rate{c.Refused, c.Connections + c.Refused} }
