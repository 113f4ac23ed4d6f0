// Package watchcmd implements the commands that show what is happening: events, stats, trace and flows.
package watchcmd
