// Package taskcmd implements the commands for single tasks: run, exec, ps, stop, cp and others.
package taskcmd
