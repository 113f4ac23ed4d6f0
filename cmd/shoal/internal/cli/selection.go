package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// SelectionHelp says how a command's arguments select services.
const SelectionHelp = "STACK/ stands for all services of a stack, and STACK/A,B for some."

// Selected replaces each selection among some words by the names of its services. Other words stay.
func (c *Env) Selected(ctx context.Context, words []string) (names []string, err error) {
	var all []*shoalv1.Service
	for _, word := range words {
		stack, some, selects := strings.Cut(word, "/")
		if !selects {
			names = append(names, word)
			continue
		}
		if all == nil {
			if all, err = c.Services(ctx); err != nil {
				return nil, err
			}
		}
		more, err := namesIn(all, stack, strings.FieldsFunc(some, func(r rune) bool { return r == ',' }))
		if err != nil {
			return nil, connect.NewError(connect.CodeNotFound, err)
		}
		names = append(names, more...)
	}
	return names, nil
}

// namesIn returns the full names of some services of a stack, or without some those of all.
func namesIn(all []*shoalv1.Service, stack string, some []string) (names []string, _ error) {
	for _, s := range all {
		if labels := s.GetSpec().GetLabels(); stack != "" && spec.StackOf(labels) == stack && labels[spec.LabelOneOff] == "" {
			names = append(names, s.GetSpec().GetName())
		}
	}
	if len(names) == 0 {
		return nil, fmt.Errorf("no such stack: %s: 'shoal stack ls' lists all of them", stack)
	}
	if len(some) == 0 {
		slices.Sort(names)
		return names, nil
	}
	for i, name := range some {
		if slices.Contains(names, stack+"_"+name) {
			some[i] = stack + "_" + name
		} else if !slices.Contains(names, name) {
			return nil, fmt.Errorf("stack %s has no service %s: 'shoal stack services %[1]s' lists all of them", stack, name)
		}
	}
	return some, nil
}

// Selecting lets the arguments of a command be selections. One may end with "=VALUE", which each of its services then gets.
func (c *Env) Selecting(cmd *cobra.Command) *cobra.Command {
	cmd.Long = cmp.Or(cmd.Long, cmd.Short+".") + "\n\n" + SelectionHelp
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var all []string
		for _, arg := range args {
			word, _, _ := strings.Cut(arg, "=")
			names, err := c.Selected(cmd.Context(), []string{word})
			if err != nil {
				return err
			}
			for _, name := range names {
				all = append(all, name+arg[len(word):])
			}
		}
		return run(cmd, all)
	}
	return cmd
}
