package rights

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// attach checks a network of a service, and the names that the service gets there.
func (s *Scope) attach(a *shoalv1.NetworkAttachment, hostname string, old spec.Service) error {
	n, err := s.st.Network(a.Network)
	if err != nil {
		return err
	}
	a.Network = n.ID
	if err := s.mayUse(spec.GrantNetwork, n.Name, n.Labels); err != nil {
		return err
	}
	if n.OnLAN() { // also one of the user's own stacks
		if err := s.needs(spec.GrantNetwork, n.Name, "use network %s, which is on the LAN", n.Name); err != nil {
			return err
		}
	}
	had := old.Spec.ShortNames(n.ID)
	names := slices.DeleteFunc(append([]string{hostname}, a.Aliases...), func(x string) bool {
		return x == "" || slices.Contains(had, strings.ToLower(x))
	})
	if len(names) == 0 || !n.Wired() {
		return nil
	}
	others := s.neighbours(n.ID)
	for _, name := range names {
		err = cmp.Or(err, s.name(name, n, others))
	}
	return err
}

// plainFields matches the actions of templates whose results a user can't choose.
var plainFields = regexp.MustCompile(`\{\{\s*\.(Service\.(ID|Name)|Node\.(ID|Hostname)|Task\.(ID|Name|Slot))\s*\}\}`)

// name checks a new name on a network. One that would change what others resolve becomes private, or is refused.
func (s *Scope) name(name string, n spec.Network, others *neighbours) error {
	low, owner := strings.ToLower(name), s.owns(n.Labels)
	if s.granted(spec.GrantName, low) {
		return nil
	}
	refuse := func(why string) error {
		return s.needs(spec.GrantName, low, "have the name %s on network %s, which %s", name, n.Name, why)
	}
	outside := strings.ContainsAny(plainFields.ReplaceAllString(name, "x"), ".{") // it could be a host's
	holders := others.holders[low]
	staysPublic := others.shared && strings.Contains(name, "{") // a template can't become private
	mayHide := others.locked || !owner || staysPublic
	switch stack := s.stackByName(name); {
	case stack != "" && !s.user.Deploys(stack):
		return refuse("belongs to stack " + stack)
	case others.ofLocked[low] != "":
		return refuse("a service with more rights there uses for " + others.ofLocked[low])
	case outside && mayHide:
		return refuse("could hide a host from others there")
	case len(holders) == 0 && (!outside || !others.shared):
		return nil
	}
	private := spec.PrivateName{Network: n.ID, Name: low}
	if owner && !outside && !slices.ContainsFunc(holders, func(h holder) bool { return h.guest == "" }) {
		for _, h := range holders {
			s.private = append(s.private, state.Private{Service: h.guest, Name: private})
			s.warnings = append(s.warnings, fmt.Sprintf("%s on network %s no longer means %s, except in its own stack",
				name, n.Name, h.who))
		}
		return nil
	}
	s.private = append(s.private, state.Private{Name: private})
	meaning := "a host outside"
	if len(holders) > 0 {
		meaning = holders[0].who
	}
	s.warnings = append(s.warnings, fmt.Sprintf("the name %s on network %s works only within its stack, because it means "+
		"%s to others: they can use the service's full name", name, n.Name, meaning))
	return nil
}

// Private returns the names that the checked requests make private.
func (s *Scope) Private() []state.Private { return s.private }

// Warnings returns what the user should know of the checked requests.
func (s *Scope) Warnings() []string { return s.warnings }

// member is a service or a single task that the user can't change.
type member struct {
	who, id string              // id is that of a service
	stack   string              // whose names it prefers
	locked  bool                // see Scope.locked
	names   map[string][]string // public ones by network, in lower case; the first is its own
}

// holder has a name that others resolve.
type holder struct {
	who   string
	guest string // the ID of a service that has the name as a short one on the same network
}

// neighbours are those members of a network that the user can't change.
type neighbours struct {
	shared, locked bool // there is one of another stack; there is a locked one
	// The names that a new name on the network could hide from these two kinds, also those of their other networks.
	holders  map[string][]holder
	ofLocked map[string]string
}

func (s *Scope) members() (out []member) {
	for v := range s.st.EachService() {
		m := member{who: "service " + v.Spec.Name, id: v.ID, locked: s.locked(v), names: map[string][]string{}}
		if s.owns(v.Spec.Labels) && !m.locked {
			continue
		}
		m.stack = v.Names.Stack
		for _, a := range v.Spec.Networks {
			m.names[a.Network] = append([]string{strings.ToLower(v.Spec.Name)}, state.PublicNames(v, a.Network)...)
		}
		out = append(out, m)
	}
	for t := range s.st.EachSingleTask() {
		m := member{who: "task " + t.Name, names: map[string][]string{}}
		for _, a := range t.Attachments {
			for _, name := range append([]string{t.Name}, a.Aliases...) {
				m.names[a.Network] = append(m.names[a.Network], strings.ToLower(name))
			}
		}
		out = append(out, m)
	}
	slices.SortFunc(out, func(a, b member) int { return cmp.Compare(a.who, b.who) })
	return out
}

func (s *Scope) neighbours(network string) *neighbours {
	out := &neighbours{holders: map[string][]holder{}, ofLocked: map[string]string{}}
	members := s.members()
	askers, lockedOn := map[string]map[string]bool{}, map[string]bool{} // by network: the stacks of the neighbours there
	for _, m := range members {
		if m.names[network] == nil {
			continue
		}
		for on := range m.names {
			if m.locked {
				lockedOn[on] = true
				continue
			}
			if askers[on] == nil {
				askers[on] = map[string]bool{}
			}
			askers[on][m.stack] = true
		}
	}
	out.shared, out.locked = askers[network] != nil, lockedOn[network]
	for _, m := range members {
		for on, names := range m.names {
			// On another network, a name is safe if only its own stack asks for it.
			onlyOwn := m.stack != "" && len(askers[on]) == 1 && askers[on][m.stack]
			safe := askers[on] == nil || on != network && onlyOwn
			for i, name := range names {
				if lockedOn[on] {
					out.ofLocked[name] = m.who
				}
				h := holder{who: m.who}
				if on == network && i > 0 {
					h.guest = m.id
				}
				if !safe && !slices.Contains(out.holders[name], h) {
					out.holders[name] = append(out.holders[name], h)
				}
			}
		}
	}
	return out
}
