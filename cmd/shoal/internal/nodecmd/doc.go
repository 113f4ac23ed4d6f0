// Package nodecmd implements 'shoal node'.
package nodecmd
