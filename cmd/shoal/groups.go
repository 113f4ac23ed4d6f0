package main

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"
)

// groups are the sections of 'shoal --help', with the everyday commands first.
var groups = []struct{ title, commands string }{
	{"Everyday commands", "stack svc ps logs exec run doctor ui"},
	{"What services use", "address backup config image login logout net route secret volume"},
	{"Watching and debugging", "events flows info inspect notify port port-forward stats top trace"},
	{"Single tasks", "attach cp kill rename restart rm start stop wait"},
	{"The cluster", "agent cluster import init join lab leave node snapshot upgrade"},
	{"Access", "audit ca context token unlock unlock-key user"},
}

// group puts the top commands into their sections. Cobra lists the others as "Additional Commands".
func group(root *cobra.Command) {
	for _, g := range groups {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title + ":"})
		names := strings.Fields(g.commands)
		for _, cmd := range root.Commands() {
			if slices.Contains(names, cmd.Name()) {
				cmd.GroupID = g.title
			}
		}
	}
}
