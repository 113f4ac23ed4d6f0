// Package stack deploys stack files, in the way of 'docker stack': the same names, labels and
// defaults, so that either command can go on with what the other has made.
//
// [Load] reads the files, [File.Objects] says what they ask for in the words of Docker's API,
// and [NewPlan] compares that with the cluster. [Plan.Deploy] makes the changes.
//
// # Map
//
//   - internal/reader: parses stack files
//   - internal/rollout: updates services in the order of their dependencies
//
// Elsewhere: cmd/shoal/internal/stackcmd, internal/control/internal/stacks, internal/control/internal/drafts.
//
// Manual: docs/reference/stack-files.md.
package stack
