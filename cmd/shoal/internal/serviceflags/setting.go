package serviceflags

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/complete"
	"github.com/shoalnet/shoal/internal/api/client"
)

// A setting is an entry of a topic: a value, a list or a rule.
type setting interface{ declare(*Flags) }

// A value is a flag that sets one thing. T is string, bool, int, int32, int64, uint32, float64, time.Duration, or
// []string for a repeatable flag.
type value[T any] struct {
	name, short, help string
	on                Command // the commands that have the flag; 0: svc create and svc update
	update, run       variant // what is different for svc update, and for run and exec

	def     T    // the default that the help shows
	always  bool // def is applied to an empty spec if the flag isn't given
	commas  bool // a []string is also split at commas
	hidden  bool
	choices []string  // the values that the shell offers
	offer   completer // the same, if the agent knows them

	attached bool // the flag applies to a service of attached containers, too
	passive  bool // giving the flag counts as an update only if the spec changes

	check func(T) error // optional; runs before the service is looked up
	set   func(*draft, T) error
}

// A variant holds what is different about a flag in one command. Empty fields change nothing.
type variant struct {
	name, short, help string
	noDefault         bool
	noCommas          bool
	order             order
	offer             completer
}

// order moves a flag before or behind all others. Among themselves, such flags keep the order of the topics.
type order int

const (
	early order = -1
	late  order = 1
)

// A completer returns the function that completes a flag's value.
type completer func(agent func() *client.Client) cobra.CompletionFunc

func (v value[T]) declare(f *Flags) {
	if cmp.Or(v.on, services)&f.command == 0 {
		return
	}
	own := map[Command]variant{Update: v.update, Run: v.run, Exec: v.run}[f.command]
	name := cmp.Or(own.name, v.name)
	given := new(T)
	if !own.noDefault {
		*given = v.def
	}
	flags := f.cmd.Flags()
	bind(flags, given, name, cmp.Or(own.short, v.short), cmp.Or(own.help, v.help), v.commas && !own.noCommas)
	flag := flags.Lookup(name)
	flag.Hidden = v.hidden
	// Registering fails only for a flag that doesn't exist, or has a completion already.
	switch {
	case v.choices != nil:
		fixed := cobra.FixedCompletions(v.choices, cobra.ShellCompDirectiveNoFileComp)
		_ = f.cmd.RegisterFlagCompletionFunc(name, fixed)
	case own.offer != nil:
		_ = f.cmd.RegisterFlagCompletionFunc(name, own.offer(f.agent))
	case v.offer != nil:
		_ = f.cmd.RegisterFlagCompletionFunc(name, v.offer(f.agent))
	}
	if v.attached {
		f.forAttached = append(f.forAttached, name)
	}
	s := step{order: own.order, apply: func(d *draft) error {
		if !flag.Changed && (!v.always || d.updating()) {
			return nil
		}
		d.flag, d.changed = name, d.changed || !v.passive
		return v.set(d, *given)
	}}
	if v.check != nil {
		s.check = func() error { return v.check(*given) }
	}
	f.steps = append(f.steps, s)
}

// bind declares a flag that stores its value in to. The default is what to holds.
func bind(f *pflag.FlagSet, to any, name, short, help string, commas bool) {
	switch to := to.(type) {
	case *string:
		f.StringVarP(to, name, short, *to, help)
	case *bool:
		f.BoolVarP(to, name, short, *to, help)
	case *int:
		f.IntVarP(to, name, short, *to, help)
	case *int32:
		f.Int32VarP(to, name, short, *to, help)
	case *int64:
		f.Int64VarP(to, name, short, *to, help)
	case *uint32:
		f.Uint32VarP(to, name, short, *to, help)
	case *float64:
		f.Float64VarP(to, name, short, *to, help)
	case *time.Duration:
		f.DurationVarP(to, name, short, *to, help)
	case *[]string:
		if commas {
			f.StringSliceVarP(to, name, short, *to, help)
		} else {
			f.StringArrayVarP(to, name, short, *to, help)
		}
	default:
		panic(fmt.Sprintf("flag --%s: add the type %T to serviceflags.bind", name, to))
	}
}

// A list is a repeatable flag. 'svc update' has it as NAME-rm and NAME-add, and applies them in this order.
// The fields that a value has, too, mean the same.
type list struct {
	name, short, help string
	on                Command
	run, add, rm      variant
	commas, attached  bool
	offer             completer // not for NAME-rm

	// field returns a plain list of strings. A list of other things has put and remove instead. Either of them also
	// replaces what would be done with the field.
	field       func(*draft) *[]string
	put, remove func(*draft, []string) error
}

func (l list) declare(f *Flags) {
	put := value[[]string]{
		name: l.name, short: l.short, help: l.help, on: l.on, run: l.run,
		commas: l.commas, attached: l.attached, offer: l.offer, set: l.put,
	}
	if l.put == nil {
		put.set = l.withField(client.With)
	}
	if f.command == Update {
		put.name, put.short, put.update = l.name+"-add", "", l.add
		remove := put
		remove.name, remove.update, remove.offer, remove.set = l.name+"-rm", l.rm, nil, l.remove
		if l.remove == nil {
			remove.set = l.withField(client.Without)
		}
		remove.set = warnOfAbsent(remove.set)
		remove.declare(f)
	}
	put.declare(f)
}

func (l list) withField(change func(have, items []string) []string) func(*draft, []string) error {
	return func(d *draft, items []string) error {
		field := l.field(d)
		*field = change(*field, items)
		return nil
	}
}

// A rule runs at its place among the flags, whichever flags are given.
type rule struct {
	on    Command
	apply func(*draft) error
}

func (r rule) declare(f *Flags) {
	if r.on&f.command != 0 {
		f.steps = append(f.steps, step{apply: r.apply})
	}
}

// ofService offers what the service has that the command line names.
func ofService(values func(*shoalv1.Service) []string) completer {
	return func(agent func() *client.Client) cobra.CompletionFunc {
		return complete.OfService(agent, func(_ context.Context, s *shoalv1.Service) []string { return values(s) })
	}
}
