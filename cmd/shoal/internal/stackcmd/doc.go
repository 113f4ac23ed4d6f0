// Package stackcmd implements 'shoal stack' and 'shoal import'.
package stackcmd
