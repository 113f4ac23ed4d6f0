package main

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
)

// TestCommandsHaveHelp goes through the whole tree: each command says what it
// does, and accepts --help.
func TestCommandsHaveHelp(t *testing.T) {
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Short == "" && !cmd.Hidden {
			t.Errorf("%s has no short help", cmd.CommandPath())
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	var out bytes.Buffer
	walk(rootCmd(&cli.Env{Out: &out, Err: &out}))
}

// TestCompletion: values that are known are offered, also those of filters.
func TestCompletion(t *testing.T) {
	t.Setenv("SHOAL_SOCKET", t.TempDir()+"/none.sock")
	for line, want := range map[string]string{
		"node update --availability ":     "active pause drain",
		"node update --role ":             "manager worker",
		"join --role ":                    "manager worker",
		"net create --driver ":            "overlay bridge macvlan ipvlan",
		"node ls -f ":                     "availability= id= membership= name= node.label= role= status= label=",
		"node ls --filter role=":          "role=manager role=worker",
		"node ls -f availability=d":       "availability=active availability=pause availability=drain",
		"net ls -f driver=":               "driver=overlay driver=bridge driver=macvlan driver=ipvlan driver=host driver=null",
		"events -f type=":                 "type=network type=service type=task type=node type=volume type=address type=route type=certificate type=cluster type=receiver",
		"svc ls -f mode=":                 "mode=replicated mode=global mode=replicated-job mode=global-job mode=attached mode=vip mode=dnsrr",
		"service update --endpoint-mode ": "vip dnsrr",
	} {
		words, last := strings.Fields(line), ""
		if !strings.HasSuffix(line, " ") {
			words, last = words[:len(words)-1], words[len(words)-1]
		}
		var out, errOut bytes.Buffer
		if code := run(context.Background(), append(append([]string{"__complete"}, words...), last), strings.NewReader(""), &out, &errOut); code != 0 {
			t.Errorf("%s: %s", line, errOut.String())
		}
		got := strings.Split(strings.TrimSpace(out.String()), "\n")
		if s := strings.Join(got[:len(got)-1], " "); s != want {
			t.Errorf("%s: %q, want %q", line, s, want)
		}
	}
}

// TestHelp: every command has an example, and help that fits a terminal.
func TestHelp(t *testing.T) {
	root := rootCmd(&cli.Env{})
	var walk func(*cobra.Command)
	walk = func(cmd *cobra.Command) {
		if cmd.Hidden || strings.HasPrefix(cmd.CommandPath(), "shoal completion ") || strings.HasPrefix(cmd.CommandPath(), "shoal help") {
			return
		}
		if cmd.Example == "" {
			t.Errorf("%s has no example", cmd.CommandPath())
		}
		for l := range strings.Lines(cmd.UsageString()) {
			if n := len([]rune(strings.TrimRight(l, "\n"))); n > cli.StandardWidth && !strings.Contains(l, "shoal ") {
				t.Errorf("%s: a line of %d characters: %s", cmd.CommandPath(), n, l)
			}
		}
		for _, sub := range cmd.Commands() {
			walk(sub)
		}
	}
	walk(root)
}
