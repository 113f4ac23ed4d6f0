package identity

import (
	"fmt"
	"os"
	"strings"
)

// HostName returns the machine's name, without its domain.
func HostName() (string, error) {
	h, err := os.Hostname()
	if err != nil {
		return "", fmt.Errorf("host name: %w: give --node-name", err)
	}
	h, _, _ = strings.Cut(h, ".")
	return h, nil
}

// Renamed returns the identity with the name that the node has in the next cluster that it enters. A new host name
// replaces the present name, unless flag, the value of --node-name, is set.
func (id *Identity) Renamed(flag string, hostName func() (string, error)) *Identity {
	next := *id
	if host, err := hostName(); err == nil {
		if next.Host = host; flag == "" && id.Host != "" && host != id.Host {
			next.Name = host
		}
	}
	return &next
}
