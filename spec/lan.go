package spec

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Drivers of networks whose tasks are on the LAN of a node's device, the parent.
const (
	DriverMacvlan = "macvlan" // each task has a MAC address of its own
	DriverIPVLAN  = "ipvlan"  // the tasks have the parent's MAC address
)

// Keys of Network.Options for these drivers, as in Docker.
const (
	OptParent      = "parent" // names of devices with commas between them; a node takes the first that it has
	OptMacvlanMode = "macvlan_mode"
	OptIPVLANMode  = "ipvlan_mode"
	OptIPVLANFlag  = "ipvlan_flag"
)

// OptSLAAC lets the tasks of a network on the LAN take IPv6 addresses and routes from its routers (RFC 4862).
const OptSLAAC = "slaac"

// SLAAC reports whether the network has that option.
func (n Network) SLAAC() bool {
	text, given := n.Options[OptSLAAC]
	on, _ := strconv.ParseBool(text)
	return on || given && text == ""
}

// ParentAuto stands for the device that has an address in one of the network's subnets. It is the default parent.
const ParentAuto = "auto"

// LANBridge is the mode in which the tasks of a node reach each other directly.
const LANBridge = "bridge"

// Limits of what is stored about nodes.
const (
	MaxDevices       = 64 // that a node reports
	MaxDeviceSubnets = 8
	MaxNodeAddrs     = 64
	maxParents       = 16
	maxVLAN          = 4094
)

// Device is a node's device that can be a parent.
type Device struct {
	Name    string         `json:"name,omitempty" level:"19"`
	Subnets []netip.Prefix `json:"subnets,omitempty" level:"19"` // of its addresses
}

// Equal compares all fields.
func (d Device) Equal(o Device) bool { return d.Name == o.Name && slices.Equal(d.Subnets, o.Subnets) }

// NetworkConfig is what a config-only network has for one node.
type NetworkConfig struct {
	Subnets  []netip.Prefix        `json:"subnets,omitempty" level:"19"`
	Gateways []netip.Addr          `json:"gateways,omitempty" level:"19"`
	IPRanges []netip.Prefix        `json:"ip_ranges,omitempty" level:"19"`
	Reserved map[string]netip.Addr `json:"reserved,omitempty" level:"19"`
	Options  map[string]string     `json:"options,omitempty" level:"19"`
}

// OnLAN reports whether a driver puts tasks on the LAN.
func OnLAN(driver string) bool { return driver == DriverMacvlan || driver == DriverIPVLAN }

// OnLAN reports whether the network's tasks are on the LAN.
func (n Network) OnLAN() bool { return OnLAN(n.Driver) }

// ConfigOnly reports whether the network only has settings for others.
func (n Network) ConfigOnly() bool { return len(n.Configs) > 0 }

// LANMode returns how the tasks of one node reach each other: bridge, private or vepa.
func (n Network) LANMode() string {
	return cmp.Or(n.Options[OptMacvlanMode], n.Options[OptIPVLANFlag], LANBridge)
}

// ParentNames returns the devices of which a node needs one. It returns none if the node lacks the network's config.
func (n Network) ParentNames(node string) []string {
	names, has := n.Parents[node]
	if n.ConfigFrom == "" {
		names = n.Options[OptParent]
	} else if !has {
		return nil
	}
	return strings.Split(cmp.Or(names, ParentAuto), ",")
}

// Parent chooses the network's parent among a node's devices. That may be a VLAN which the node has to create.
func (n Network) Parent(node string, devices []Device) (name string, ok bool) {
	for _, name := range n.ParentNames(node) {
		trunk, _, _ := SplitVLAN(name)
		for _, d := range devices {
			if name == ParentAuto && slices.ContainsFunc(d.Subnets, n.overlaps) {
				return d.Name, true
			}
			if d.Name == name || d.Name == trunk {
				return name, true
			}
		}
	}
	return "", false
}

func (n Network) overlaps(p netip.Prefix) bool { return slices.ContainsFunc(n.Subnets, p.Overlaps) }

// ParentText says what a node needs for the network, like "device eth0 with a link". node may be empty.
func (n Network) ParentText(node string) string {
	names := n.ParentNames(node)
	if names == nil && node == "" {
		return fmt.Sprintf("the config-only network %s and its parent device with a link", n.ConfigFrom)
	} else if names == nil {
		return "the config-only network " + n.ConfigFrom
	}
	for i, name := range names {
		trunk, _, vlan := SplitVLAN(name)
		switch {
		case name == ParentAuto:
			names[i] = "a device in " + strings.Trim(fmt.Sprint(n.Subnets), "[]")
		case vlan:
			names[i] = "device " + trunk
		default:
			names[i] = "device " + name
		}
	}
	return strings.Join(names, " or ") + " with a link"
}

// SplitVLAN takes a name like eth0.20 apart.
func SplitVLAN(name string) (trunk string, id int, ok bool) {
	i := strings.LastIndexByte(name, '.')
	n, err := strconv.ParseUint(name[i+1:], 10, 16)
	if i < 1 || err != nil || n < 1 || n > maxVLAN {
		return "", 0, false
	}
	return name[:i], int(n), true
}

var deviceRE = lazyPattern(`^[a-zA-Z0-9_][a-zA-Z0-9_.+=@-]{0,14}$`)

// IsDeviceName reports whether a parent can have a name.
func IsDeviceName(name string) bool { return deviceRE().MatchString(name) }

// ValidateLANOptions reports the first option that a network of macvlan or ipvlan can't have. With another driver it
// accepts the options of both, as a config-only network does.
func ValidateLANOptions(driver string, opts map[string]string) error {
	common := map[string]string{}
	for _, k := range slices.Sorted(maps.Keys(opts)) {
		var err error
		switch v := opts[k]; k {
		case OptParent:
			err = validateParents(v)
		case OptMacvlanMode, OptIPVLANMode, OptIPVLANFlag:
			err = validateLANMode(driver, k, v)
		case OptSLAAC:
			if _, wrong := strconv.ParseBool(cmp.Or(v, "true")); wrong != nil {
				err = fmt.Errorf("%.20q: use true or false", v)
			}
		case OptMTU, OptMTUDocker:
			common[k] = v
		case OptEncrypted:
			if on, _, wrong := ParseEncrypted(opts); on || wrong != nil {
				err = errors.New("packets on the LAN aren't encrypted: use an overlay network")
			}
		case OptICC, OptICCDocker:
			err = errors.New("no rules apply on the LAN: use an overlay network")
		case OptMulticast, OptMulticastRate:
			err = errors.New("the LAN carries multicast itself, without a limit: omit the option")
		default:
			return fmt.Errorf("option %q is unknown: use %s, %s, %s, %s or %s", k, OptParent, OptMTU, OptSLAAC, OptMacvlanMode, OptIPVLANFlag)
		}
		if err != nil {
			return fmt.Errorf("option %s: %w", k, err)
		}
	}
	return ValidateOptions(common)
}

func validateParents(list string) error {
	names := strings.Split(list, ",")
	if len(names) > maxParents {
		return fmt.Errorf("%d devices: name %d at most", len(names), maxParents)
	}
	for _, name := range names {
		if !IsDeviceName(name) {
			return fmt.Errorf("%.40q is no name of a device: use up to 15 characters, like eth0, or eth0.20 for a VLAN", name)
		}
	}
	return nil
}

func validateLANMode(driver, key, value string) error {
	switch {
	case OnLAN(driver) && !strings.HasPrefix(key, driver):
		return fmt.Errorf("it isn't for driver %s: omit it", driver)
	case key == OptIPVLANMode && value != "l2":
		return fmt.Errorf("mode %.20q is not supported, because routers can't follow an address to another node: use l2", value)
	case key != OptIPVLANMode && value != LANBridge && value != "private" && value != "vepa":
		return fmt.Errorf("mode %.20q is not supported: use bridge, private or vepa", value)
	}
	return nil
}

// validateLAN checks the settings that differ from an overlay's.
func (n Network) validateLAN() error {
	if n.Policy != "" && n.Policy != PolicyAllow {
		return fmt.Errorf("no rules apply on the LAN, so driver %s has no policy: use an overlay network", n.Driver)
	}
	return ValidateLANOptions(n.Driver, n.Options)
}

// WithLANs returns Networks and LANs, by ID.
func (v *View) WithLANs() []Network {
	if len(v.LANs) == 0 {
		return v.Networks
	}
	all := slices.Concat(v.Networks, v.LANs)
	SortNetworks(all)
	return all
}
