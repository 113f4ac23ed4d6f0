package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

var writeReference = flag.Bool("write-reference", false, "write docs/reference/commands.md instead of checking it")

// TestReference checks that docs/reference/commands.md has today's help texts.
func TestReference(t *testing.T) {
	const file = repo + "docs/reference/commands.md"
	t.Setenv("SHOAL_SOCKET", "") // it would be shown as a default
	want := reference(commandTree(nil, nil, nil))
	if *writeReference {
		if err := os.WriteFile(file, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/reference/commands.md differs from the help texts: run 'make generate', and commit the result")
	}
}

// referenceWidth is the length of the lines about flags.
const referenceWidth = 110

// reference returns the help of all commands as one page of Markdown.
func reference(root *cobra.Command) string {
	var page strings.Builder
	page.WriteString("# Commands\n\n<!-- 'make generate' writes this page from the help texts in cmd/shoal. -->\n\n" +
		"This page has the help of every command, as `--help` prints it. [cli.md](cli.md) describes what all\n" +
		"commands share, such as output formats and exit statuses.\n\n" +
		"| command | what it does | subcommands |\n|---|---|---|\n")
	for _, cmd := range shown(root) {
		var verbs []string
		for _, sub := range shown(cmd) {
			verbs = append(verbs, linkTo(sub))
		}
		fmt.Fprintf(&page, "| %s | %s | %s |\n", linkTo(cmd), escapeMarkdown(cmd.Short), strings.Join(verbs, ", "))
	}
	page.WriteString("\n## Global flags\n\nEvery command has `--help` and these flags:\n")
	writeBlock(&page, "text", flagUsages(root.PersistentFlags(), referenceWidth))
	for _, cmd := range shown(root) {
		writeCommand(&page, cmd, "##")
	}
	return page.String()
}

// shown returns the subcommands that the reference has. Those of 'completion' are cobra's own.
func shown(cmd *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(cmd.Commands()), func(sub *cobra.Command) bool {
		return sub.Hidden || cmd.Name() == "completion"
	})
}

func linkTo(cmd *cobra.Command) string {
	return fmt.Sprintf("[%s](#%s)", cmd.Name(), strings.ReplaceAll(cmd.CommandPath(), " ", "-"))
}

// writeCommand writes the sections of a command and its subcommands. level is the start of the command's heading.
func writeCommand(page *strings.Builder, cmd *cobra.Command, level string) {
	fmt.Fprintf(page, "\n%s %s\n\n%s.\n", level, cmd.CommandPath(), escapeMarkdown(cmd.Short))
	usage := "Usage: " + cmd.UseLine()
	if cmd.HasSubCommands() {
		var verbs []string
		for _, sub := range cmd.Commands() {
			if !sub.Hidden {
				verbs = append(verbs, sub.Name())
			}
		}
		usage = "Usage: " + cmd.CommandPath() + " " + strings.Join(verbs, "|")
	}
	if len(cmd.Aliases) > 0 {
		usage += "\nAliases: " + strings.Join(cmd.Aliases, ", ")
	}
	writeBlock(page, "text", usage)
	for paragraph := range strings.SplitSeq(strings.TrimSpace(cmd.Long), "\n\n") {
		switch {
		case strings.Contains("\n"+paragraph, "\n "): // indented lines keep their form
			writeBlock(page, "text", paragraph)
		case paragraph != "":
			page.WriteString("\n" + escapeMarkdown(paragraph) + "\n")
		}
	}
	writeBlock(page, "sh", strings.ReplaceAll("\n"+cmd.Example, "\n  ", "\n"))
	writeFlags(page, cmd)
	for _, sub := range shown(cmd) {
		writeCommand(page, sub, level+"#")
	}
}

// writeFlags writes a command's flags. For 'svc update', it only names those that 'svc create' describes in the same words.
func writeFlags(page *strings.Builder, cmd *cobra.Command) {
	earlier := pflag.NewFlagSet("", pflag.ContinueOnError)
	if cmd.CommandPath() == "shoal svc update" {
		create, _, _ := cmd.Parent().Find([]string{"create"})
		earlier = create.LocalFlags()
	}
	own := pflag.NewFlagSet("", pflag.ContinueOnError)
	var shared []string
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if e := earlier.Lookup(f.Name); e != nil && !f.Hidden && e.Usage == f.Usage && e.Shorthand == f.Shorthand {
			shared = append(shared, "`--"+f.Name+"`")
		} else {
			own.AddFlag(f)
		}
	})
	writeBlock(page, "text", flagUsages(own, referenceWidth))
	if len(shared) > 0 {
		fmt.Fprintf(page, "\nIt also has these flags of [svc create](#shoal-svc-create):\n%s.\n", strings.Join(shared, ",\n"))
	}
}

// writeBlock writes a block of code, unless the text is empty.
func writeBlock(page *strings.Builder, language, text string) {
	if text = strings.Trim(text, "\n"); text != "" {
		fmt.Fprintf(page, "\n```%s\n%s\n```\n", language, text)
	}
}

var escapeMarkdown = strings.NewReplacer(`\`, `\\`, "*", `\*`, "<", `\<`, "|", `\|`, "$", `\$`).Replace
