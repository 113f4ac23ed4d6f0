// Package jobs runs jobs at the times of a schedule. This package reads schedules, and finds their times.
//
// # Map
//
//   - onleader: starts the runs, notes their results, and exports the metrics of jobs
//
// Elsewhere: spec/schedule.go, api/schedule.go, internal/state/jobruns.go, internal/feature/docker/schedule.go, internal/feature/stack/schedule.go,
// internal/api/client/jobs.go, integration/schedule_test.go.
//
// Manual: docs/guides/jobs.md.
package jobs
