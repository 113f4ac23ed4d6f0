// Package agentcmd implements 'shoal agent'. It is the only place that picks the implementations of the agent's
// interfaces.
package agentcmd
