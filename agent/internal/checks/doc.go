// Package checks has the checks of 'shoal doctor' that need no private state of another part, one topic in each
// file. docs/design/extending.md says how to add one.
package checks
