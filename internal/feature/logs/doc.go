// Package logs keeps the output of replicas by age and size, and searches it on the nodes.
//
// # Map
//
//   - logstore: a node's files, and the answer to ReadLogs
//
// Elsewhere: internal/model/logsearch, internal/api/client/keptlogs.go, cmd/shoal/internal/logscmd.
//
// Manual: docs/guides/logs.md.
package logs
