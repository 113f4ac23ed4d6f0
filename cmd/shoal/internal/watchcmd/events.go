package watchcmd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"text/template"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/moment"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// eventFilters are the keys of events' --filter, with what an event has of each.
var eventFilters = map[string]func(*shoalv1.Event) string{
	"type":    func(e *shoalv1.Event) string { return e.Type },
	"event":   func(e *shoalv1.Event) string { return e.Action },
	"name":    func(e *shoalv1.Event) string { return e.Name },
	"id":      func(e *shoalv1.Event) string { return e.Id },
	"address": func(e *shoalv1.Event) string { return nameOf(e, "address") },
	"network": func(e *shoalv1.Event) string { return nameOf(e, "network") },
	"service": func(e *shoalv1.Event) string { return nameOf(e, "service") },
	"task":    func(e *shoalv1.Event) string { return nameOf(e, "task") },
	"node":    func(e *shoalv1.Event) string { return nameOf(e, "node") },
}

// eventTypes are the values of events' --filter type=.
var eventTypes = []string{"network", "service", "task", "node", "volume", "address", "route", "certificate", "cluster", "receiver"}

// nameOf is the name of what of a kind an event is about.
func nameOf(e *shoalv1.Event, kind string) string {
	if e.Type == kind {
		return e.Name
	}
	return e.Attributes[kind]
}

func eventsCmd(c *cli.Env) *cobra.Command {
	var since, until, format string
	var filters []string
	keys := slices.Sorted(maps.Keys(eventFilters))
	cmd := &cobra.Command{Use: "events", Short: "Get real time events from the cluster", Args: cli.Exactly(0),
		Example: "  shoal events --since 10m\n  shoal events --since 10m --until 0s\n  shoal events -f type=task -f event=failed -o json",
		RunE: func(cmd *cobra.Command, _ []string) error {
			want := map[string][]string{}
			for _, f := range filters {
				k, v, ok := strings.Cut(f, "=")
				if !ok || eventFilters[k] == nil {
					return cli.UsageError(cmd, fmt.Errorf("filter %q: want KEY=VALUE, with one of the keys %s", f, strings.Join(keys, ", ")))
				}
				if k == "type" && !slices.Contains(eventTypes, v) {
					return cli.UsageError(cmd, fmt.Errorf("filter %q: type is one of %s", f, strings.Join(eventTypes, ", ")))
				}
				want[k] = append(want[k], v)
			}
			now := time.Now()
			last, err := moment.Parse(since, now)
			if err != nil {
				return cli.UsageError(cmd, fmt.Errorf("--since: %w", err))
			}
			end, err := moment.Parse(until, now)
			if err != nil {
				return cli.UsageError(cmd, fmt.Errorf("--until: %w", err))
			}
			if format == "json" {
				c.Output = "json"
			}
			var t *template.Template
			if format != "" && format != "json" {
				if t, err = output.NewTemplate(format); err != nil {
					return cli.UsageError(cmd, err)
				}
			}
			show := func(e *shoalv1.Event) error {
				for k, vs := range want {
					if !slices.Contains(vs, eventFilters[k](e)) {
						return nil
					}
				}
				if t != nil {
					var b strings.Builder
					if err := t.Execute(&b, output.Row{"Time": time.UnixMilli(e.AtMs).UTC(), "Type": e.Type, "Action": e.Action, "ID": e.Id, "Name": e.Name, "Attributes": e.Attributes}); err != nil {
						return cli.UsageError(cmd, fmt.Errorf("--format %q: %w", format, err))
					}
					_, err := fmt.Fprintln(c.Data(), b.String())
					return err
				}
				if c.Output == "json" {
					return c.JSONLine(map[string]any{"at": time.UnixMilli(e.AtMs).UTC(), "type": e.Type, "action": e.Action, "id": e.Id, "name": e.Name, "attributes": e.Attributes})
				}
				line := fmt.Sprintf("%s %s %s %s", time.UnixMilli(e.AtMs).Format("15:04:05.000"), e.Type, e.Action, e.Name)
				if a := output.Labels(e.Attributes); a != "" {
					line += " (" + strings.ReplaceAll(a, ",", ", ") + ")"
				}
				_, err := fmt.Fprintln(c.Out, line)
				return err
			}
			seen := map[string]bool{}
			for began := false; ; {
				err := events(cmd.Context(), c, &last, seen, end, show)
				switch {
				case cmd.Context().Err() != nil, err == nil && !end.IsZero():
					return nil
				case err != nil && !client.IsRetryable(err):
					return err
				}
				if e := c.API().Explain(err); e == err {
					began = true
				} else if !began {
					return e // there is no agent
				}
				// Another manager leads, or none yet, or the agent is started anew.
				if !sleep.For(cmd.Context(), 300*time.Millisecond) {
					return nil
				}
			}
		}}
	cmd.Flags().StringVar(&since, "since", "", "also show past events since a time, or a relative time, like 10m (limited to the events that the leader still has)")
	cmd.Flags().StringVar(&until, "until", "", "stream events until this time")
	cmd.Flags().StringVar(&format, "format", "", "format output with a Go template, or json; fields: .Time, .Type, .Action, .ID, .Name, .Attributes")
	cmd.Flags().StringArrayVarP(&filters, "filter", "f", nil, "filter output, KEY=VALUE (repeatable); keys: "+strings.Join(keys, ", "))
	c.OutputFlag(cmd, "json")
	output.CompleteFilter(cmd, keys, func(key string) ([]string, bool) {
		lists := map[string]func(context.Context) (client.Names, error){"network": c.NetworkNames, "service": c.ServiceNames, "task": c.TaskNames, "node": c.NodeNames}
		if list := lists[key]; list != nil {
			m, err := list(cmd.Context())
			return slices.Sorted(maps.Values(m)), err == nil
		}
		return map[string][]string{"type": eventTypes}[key], key == "type"
	})
	return cmd
}

// events shows those after *last until the stream ends, and keeps *last at the
// newest, for the next leader to go on from; seen are those of that moment.
func events(ctx context.Context, c *cli.Env, last *time.Time, seen map[string]bool, until time.Time, show func(*shoalv1.Event) error) error {
	req := &shoalv1.EventsRequest{}
	if !last.IsZero() {
		req.SinceMs = last.UnixMilli()
	}
	if !until.IsZero() {
		req.UntilMs = until.UnixMilli()
	}
	stream, err := c.Control().Events(ctx, req)
	if err != nil {
		return err
	}
	defer stream.Close()
	if last.IsZero() {
		*last = time.Now()
	}
	for stream.Receive() {
		e := stream.Msg()
		key := fmt.Sprint(e.Type, e.Action, e.Id, e.Attributes)
		if at := time.UnixMilli(e.AtMs); at.After(*last) {
			*last = at
			clear(seen)
		} else if at.Equal(*last) && seen[key] {
			continue
		}
		seen[key] = true
		if err := show(e); err != nil {
			return err
		}
	}
	return stream.Err()
}
