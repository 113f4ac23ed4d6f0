// Package cli holds what all commands share: the agent's client, input and output, checks of arguments, and errors
// with their exit status.
package cli
