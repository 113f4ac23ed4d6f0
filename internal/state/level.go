package state

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// Level is this build's feature level.
//
// The cluster has a level of its own ([State.Level]): the lowest of all its managers. A leader proposes nothing that
// needs more ([Command.Need]), and stamps each command with that level, whose rules then judge it on every manager.
// When the last manager is upgraded, the leader raises the level for good.
//
// The log also holds refused commands, and each start judges them again. So whatever Apply can reach keeps the rules of
// all releases. Other code, such as the planner, runs only from levels.Lowest on.
const Level = levels.Current

// RaiseLevel raises the cluster's level. It is refused while a manager has less.
type RaiseLevel struct {
	Level int `json:"level"`
}

// Level is the cluster's: the least that all of its managers understand.
func (s *State) Level() int { return s.level }

func (s *State) raiseLevel(c *RaiseLevel) Result {
	if c.Level <= s.level {
		return Result{Err: failf(ErrInvalid, "the cluster is at feature level %d already", s.level)}
	}
	if behind := s.Behind(c.Level); s.level > 0 && len(behind) > 0 {
		return Result{Err: failf(ErrLevel, "%s", behind)}
	}
	s.event("cluster", "level", s.cluster.ID, s.cluster.ID, "level", strconv.Itoa(c.Level), "was", strconv.Itoa(s.level))
	was := s.level
	s.level, s.changed = c.Level, s.index
	if was < levels.V0_3 && s.volumes.tracked() {
		s.adoptVolumes()
	}
	if was < levels.V0_4 && s.volumes.followsData() {
		s.volumes.restored = s.index // each node asks what to guard
	}
	if was < levels.V0_4 && s.level >= levels.V0_4 {
		nameScopes{s}.begin()
	}
	if was < levels.V1_0 && s.level >= levels.V1_0 {
		upgrade{s, was}.apply()
	}
	if was < levels.V1_2 && s.level >= levels.V1_2 {
		for _, step := range migrations {
			step(s)
		}
	}
	return Result{}
}

// Laggards are managers whose build has less than some level.
type Laggards []Laggard

// Laggard is one of them.
type Laggard struct {
	Name  string
	Level int
	Build string // the version that it runs; empty: not known
}

// String names them: "node2 runs level 1 (v1.2)".
func (l Laggards) String() string {
	var out []string
	for _, x := range l {
		text := fmt.Sprintf("%s runs level %d", x.Name, x.Level)
		if x.Build != "" {
			text += " (" + x.Build + ")"
		}
		out = append(out, text)
	}
	return strings.Join(out, ", ")
}

// Behind returns the managers that have less than a level, by name.
func (s *State) Behind(level int) Laggards {
	return BehindOf(slices.DeleteFunc(s.Nodes(), func(n spec.Node) bool { return s.nodes[n.ID].expelled }), level)
}

// BehindOf is Behind for a list of nodes.
func BehindOf(nodes []spec.Node, level int) Laggards {
	var out Laggards
	for _, n := range nodes {
		if n.Role == spec.RoleManager && n.Level < level {
			out = append(out, Laggard{n.Name, n.Level, n.Build})
		}
	}
	return out
}

// tooOld refuses a build in a cluster whose log it may not understand.
func (s *State) tooOld(n spec.Node, what string) error {
	if n.Level >= s.level {
		return nil
	}
	build := ""
	if n.Build != "" {
		build = " (" + n.Build + ")"
	}
	return failf(ErrLevel, "node %s can't %s: the cluster is at feature level %d, and its shoal%s has level %d: install a shoal of level %d or newer on it, like that of another node ('shoal node ls -o wide'), and try again",
		n.Name, what, s.level, build, n.Level, s.level)
}

// Need is the least level that all managers must have for the command to enter the
// log, and what in it needs that: the highest `level` tag of a field that is set,
// wherever it is in the command, or what a struct's NeedsLevel says of values that older
// builds refuse.
func (c Command) Need() (level int, what string) {
	var n need
	n.walk(reflect.ValueOf(c), "")
	return n.level, n.what
}

// NeedOf is the same of a part of a command, such as a spec.ServiceSpec.
func NeedOf(v any) (level int, what string) {
	var n need
	n.walk(reflect.ValueOf(v), "")
	return n.level, n.what
}

type need struct {
	level int
	what  string
}

// leveled are the fields of a struct that need a level, or lead to one that does.
type leveled struct {
	index int
	level int // that it needs itself
	name  string
}

var leveledOf sync.Map // reflect.Type → []leveled

// plan finds the fields of a struct that walk has to look at.
func plan(t reflect.Type) []leveled {
	if p, ok := leveledOf.Load(t); ok {
		return p.([]leveled)
	}
	var out []leveled
	for i := range t.NumField() {
		f := t.Field(i)
		if !f.IsExported() {
			continue
		}
		l := leveled{index: i}
		l.level, _ = strconv.Atoi(f.Tag.Get("level")) // a test checks them
		l.name, _, _ = strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && l.name == "" {
			l.name = "" // its fields are those of the struct around it
		} else {
			l.name = cmp.Or(l.name, f.Name)
		}
		if l.level > 0 || leads(f.Type, map[reflect.Type]bool{}) {
			out = append(out, l)
		}
	}
	leveledOf.Store(t, out)
	return out
}

// leads tells whether a value of a type may have a field that needs a level in it.
func leads(t reflect.Type, seen map[reflect.Type]bool) bool {
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return leads(t.Elem(), seen)
	case reflect.Struct:
		if seen[t] {
			return false
		}
		seen[t] = true
		for i := range t.NumField() {
			if f := t.Field(i); f.IsExported() && (f.Tag.Get("level") != "" || leads(f.Type, seen)) {
				return true
			}
		}
	}
	return false
}

func (n *need) walk(v reflect.Value, path string) {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			n.walk(v.Elem(), path)
		}
	case reflect.Slice, reflect.Array:
		if leads(v.Type().Elem(), map[reflect.Type]bool{}) {
			for i := range v.Len() {
				n.walk(v.Index(i), path)
			}
		}
	case reflect.Map:
		if leads(v.Type().Elem(), map[reflect.Type]bool{}) {
			for it := v.MapRange(); it.Next(); {
				n.walk(it.Value(), path)
			}
		}
	case reflect.Struct:
		if x, ok := v.Interface().(interface{ NeedsLevel() (int, string) }); ok {
			if level, what := x.NeedsLevel(); level > n.level {
				n.level, n.what = level, strings.TrimPrefix(path+"."+what, ".")
			}
		}
		for _, l := range plan(v.Type()) {
			f := v.Field(l.index)
			if f.IsZero() {
				continue
			}
			at := path
			if l.name != "" {
				at = strings.TrimPrefix(path+"."+l.name, ".")
			}
			if l.level > n.level {
				n.level, n.what = l.level, at
			}
			n.walk(f, at)
		}
	}
}
