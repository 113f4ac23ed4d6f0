// Package secretcmd implements 'shoal secret' and 'shoal config'.
package secretcmd
