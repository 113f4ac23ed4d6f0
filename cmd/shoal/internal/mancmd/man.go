// Package mancmd implements the hidden command 'shoal man'.
package mancmd

import (
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// New returns the command that writes the manual pages, for packages. SOURCE_DATE_EPOCH is their date.
func New(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "man DIRECTORY", Short: "Write manual pages, one per command", Args: cli.Exactly(1), Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			at := time.Now()
			if s := os.Getenv("SOURCE_DATE_EPOCH"); s != "" {
				sec, err := strconv.ParseInt(s, 10, 64)
				if err != nil {
					return fmt.Errorf("SOURCE_DATE_EPOCH %q: want seconds since 1970", s)
				}
				at = time.Unix(sec, 0).UTC()
			}
			root := cmd.Root()
			root.DisableAutoGenTag = true
			root.InitDefaultCompletionCmd()
			return doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Shoal " + c.Version, Manual: "Shoal", Date: &at}, args[0])
		},
	}
}
