package spec

import (
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"
)

// Grant lets a user with the role deploy use something outside of its stacks.
type Grant struct{ Kind, Value string }

// Kinds of grants.
const (
	GrantNetwork       = "network"
	GrantSecret        = "secret"
	GrantConfig        = "config"
	GrantVolume        = "volume"
	GrantManageVolume  = "manage-volume"
	GrantName          = "name"
	GrantRoute         = "route"
	GrantAuth          = "auth"
	GrantImage         = "image"
	GrantPort          = "port"
	GrantAddress       = "address"
	GrantSubnet        = "subnet"
	GrantBind          = "bind"
	GrantDevice        = "device"
	GrantCap           = "cap"
	GrantSecurityOpt   = "security-opt"
	GrantNamespace     = "namespace"
	GrantVolumeDriver  = "volume-driver"
	GrantLogAddress    = "log-address"
	GrantVolumeOptions = "volume-options"
	GrantOOMScore      = "oom-score"
	GrantAttach        = "attach"
	GrantPrivileged    = "privileged"
	GrantHostTask      = "host-task"
)

// grantValues has, for each kind, the function that checks a value and returns its one spelling. It is nil for the
// kinds without a value.
var grantValues = map[string]func(string) (string, error){
	GrantNetwork: asIs, GrantSecret: asIs, GrantConfig: asIs, GrantVolume: asIs, GrantImage: asIs, GrantAddress: asIs,
	GrantSecurityOpt: asIs, GrantVolumeDriver: asIs, GrantLogAddress: asIs, GrantManageVolume: asIs,
	GrantName: inLowerCase, GrantRoute: inLowerCase, GrantAuth: inLowerCase, GrantNamespace: inLowerCase,
	GrantCap:  func(v string) (string, error) { return CapabilityName(v), nil },
	GrantPort: grantedPort, GrantSubnet: grantedSubnet, GrantBind: grantedBind, GrantDevice: grantedPath,

	GrantVolumeOptions: nil, GrantOOMScore: nil, GrantAttach: nil, GrantPrivileged: nil, GrantHostTask: nil,
}

// CapabilityName returns a capability in upper case, without CAP_.
func CapabilityName(c string) string { return strings.TrimPrefix(strings.ToUpper(c), "CAP_") }

func asIs(v string) (string, error) { return v, nil }

func inLowerCase(v string) (string, error) { return strings.ToLower(v), nil }

func grantedPort(v string) (string, error) {
	n, err := strconv.ParseUint(v, 10, 16)
	if err != nil || n == 0 {
		return "", fmt.Errorf("use a number from 1 to 65535")
	}
	return strconv.FormatUint(n, 10), nil
}

func grantedSubnet(v string) (string, error) {
	p, err := netip.ParsePrefix(v)
	if err != nil {
		return "", fmt.Errorf("use an address and a prefix length, like 100.64.0.0/16")
	}
	return p.Masked().String(), nil
}

// grantedPath takes no pattern, and covers nothing below the path: who can write to a directory can put a link to
// any other place there.
func grantedPath(v string) (string, error) {
	if !path.IsAbs(v) || strings.ContainsAny(v, "*{") {
		return "", fmt.Errorf("use an absolute path without patterns and templates")
	}
	return path.Clean(v), nil
}

// readOnlyBind ends the value of a grant for read-only bind mounts.
const readOnlyBind = ":ro"

func grantedBind(v string) (string, error) {
	source, readOnly := strings.CutSuffix(v, readOnlyBind)
	source, err := grantedPath(strings.TrimSuffix(source, ":rw"))
	return BindGrant(source, readOnly).Value, err
}

// BindGrant returns the least grant that a bind mount needs.
func BindGrant(source string, readOnly bool) Grant {
	if readOnly {
		return Grant{GrantBind, path.Clean(source) + readOnlyBind}
	}
	return Grant{GrantBind, path.Clean(source)}
}

// GrantKinds returns the kinds of grants, sorted.
func GrantKinds() []string { return slices.Sorted(maps.Keys(grantValues)) }

// maxGrant is the length of the longest grant, in bytes.
const maxGrant = 512

// ParseGrant reads KIND or KIND=VALUE.
func ParseGrant(text string) (Grant, error) {
	kind, value, _ := strings.Cut(strings.TrimSpace(text), "=")
	g := Grant{Kind: strings.ToLower(kind)}
	spell, known := grantValues[g.Kind]
	var err error
	switch {
	case len(text) > maxGrant || strings.ContainsFunc(value, unicode.IsControl):
		err = fmt.Errorf("use at most %d bytes, without control characters", maxGrant)
	case !known:
		err = fmt.Errorf("the kind is unknown: use one of %s", strings.Join(GrantKinds(), ", "))
	case spell == nil && value != "":
		err = fmt.Errorf("%s takes no value", g.Kind)
	case spell == nil:
	case value == "":
		err = fmt.Errorf("the value is missing: use %s=VALUE", g.Kind)
	default:
		if g.Value, err = spell(value); err == nil && g.Value == "" {
			err = fmt.Errorf("the value is missing: use %s=VALUE", g.Kind)
		}
	}
	if err != nil {
		return Grant{}, fmt.Errorf("grant %.80q: %w", text, err)
	}
	return g, nil
}

// String returns the grant as ParseGrant reads it.
func (g Grant) String() string {
	if g.Value == "" {
		return g.Kind
	}
	return g.Kind + "=" + g.Value
}

// Covers reports whether a user who has g needs no grant of what is asked.
func (g Grant) Covers(asked Grant) bool {
	switch {
	case g.Kind != asked.Kind:
		return false
	case g.Kind == GrantBind:
		return asked.Value == g.Value || asked.Value == g.Value+readOnlyBind
	case g.Kind == GrantSubnet:
		has, _ := netip.ParsePrefix(g.Value)
		want, err := netip.ParsePrefix(asked.Value)
		return err == nil && has.Contains(want.Addr()) && has.Bits() <= want.Bits()
	}
	return MatchPattern(g.Value, asked.Value)
}

// MatchPattern reports whether a text matches a pattern, in which each * stands for any characters.
func MatchPattern(pattern, text string) bool {
	parts := strings.Split(pattern, "*")
	rest, ok := strings.CutPrefix(text, parts[0])
	if !ok || len(parts) == 1 {
		return ok && rest == ""
	}
	for _, part := range parts[1 : len(parts)-1] {
		if _, rest, ok = strings.Cut(rest, part); !ok {
			return false
		}
	}
	return strings.HasSuffix(rest, parts[len(parts)-1])
}
