// Package volumecmd implements 'shoal volume'.
package volumecmd
