package spec

import (
	"slices"
	"strings"
)

// NameScope says who resolves a service's names, and which names the service's tasks prefer.
type NameScope struct {
	// Stack is the service's. Its tasks have the short names of that stack, and of no other.
	Stack string `json:"stack,omitempty" level:"16"`
	// Private are the names that only its own stack resolves.
	Private []PrivateName `json:"private,omitempty" level:"16"`
	// Kept are names in lower case that lead out of its stack on nodes below levels.V1_2. Newer nodes ignore them.
	Kept []string `json:"kept,omitempty" level:"16"`
}

// PrivateName is an alias or a host name on a network.
type PrivateName struct {
	Network string `json:"network,omitempty" level:"16"` // ID
	Name    string `json:"name,omitempty" level:"16"`    // in lower case
}

// IsPrivate reports whether a name in lower case is one of Private.
func (n NameScope) IsPrivate(network, name string) bool {
	return slices.Contains(n.Private, PrivateName{network, name})
}

// Equal reports whether two scopes say the same.
func (n NameScope) Equal(o NameScope) bool {
	return n.Stack == o.Stack && slices.Equal(n.Private, o.Private) && slices.Equal(n.Kept, o.Kept)
}

// ShortNames returns the aliases and the host name that a service has on a network, in lower case.
func (s *ServiceSpec) ShortNames(network string) (names []string) {
	for _, a := range s.Networks {
		if a.Network != network {
			continue
		}
		for _, name := range append([]string{s.Task.Hostname}, a.Aliases...) {
			if name != "" {
				names = append(names, strings.ToLower(name))
			}
		}
	}
	return names
}
