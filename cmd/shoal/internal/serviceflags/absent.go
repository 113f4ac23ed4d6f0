package serviceflags

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/api/client"
)

// warnOfAbsent wraps the function of a flag NAME-rm, and warns of each value that matches nothing. A typing error would
// otherwise leave a port open without a word. Such a value is no error, because scripts repeat their updates.
func warnOfAbsent(remove func(*draft, []string) error) func(*draft, []string) error {
	return func(d *draft, items []string) error {
		var absent []string
		for _, item := range items {
			trial := d.clone()
			if err := remove(trial, []string{item}); err == nil && proto.Equal(trial.Spec, d.Spec) {
				absent = append(absent, item)
			}
		}
		if err := remove(d, items); err != nil {
			return err
		}
		for _, item := range absent {
			if d.flag == "env-rm" {
				item, _, _ = strings.Cut(item, "=") // the rest is a variable's value
			}
			fmt.Fprintf(d.flags.cmd.ErrOrStderr(), "warning: --%s %s removes nothing, because service %s has no such entry\n",
				d.flag, item, d.Spec.GetName())
		}
		return nil
	}
}

// clone returns a draft whose spec and container can change without an effect on d.
func (d *draft) clone() *draft {
	c := *d
	c.Edit = &client.Edit{Service: d.Service, Spec: proto.CloneOf(d.Spec)}
	c.container = api.ToContainer(c.Spec.Task.Container)
	return &c
}
