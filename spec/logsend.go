package spec

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// maxLogTag is the longest tag of a log driver, in bytes.
const maxLogTag = 1024

// Values of the option syslog-format. The default is the traditional one, which has no host name.
const (
	SyslogRFC3164      = "rfc3164"
	SyslogRFC5424      = "rfc5424"
	SyslogRFC5424Micro = "rfc5424micro"
)

// syslogFacilities have their numbers as their places (RFC 5424, section 6.2.1).
var syslogFacilities = []string{"kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron",
	"authpriv", "ftp", "12", "13", "14", "15", "local0", "local1", "local2", "local3", "local4", "local5", "local6",
	"local7"}

// SyslogFacility returns the number of the facility. The default is daemon.
func (c LogConfig) SyslogFacility() (int, error) {
	if n := slices.Index(syslogFacilities, cmp.Or(c.Facility, "daemon")); n >= 0 {
		return n, nil
	}
	if n, err := strconv.Atoi(c.Facility); err == nil && n >= 0 && n < len(syslogFacilities) {
		return n, nil
	}
	return 0, fmt.Errorf("log option syslog-facility=%s: use a name like daemon or local0, or 0 to 23", c.Facility)
}

// SyslogAddress returns the server as package net names it. Both are empty for the node's own.
func (c LogConfig) SyslogAddress() (network, address string, err error) {
	if c.Address == "" {
		return "", "", nil
	}
	if u, err := url.Parse(c.Address); err == nil {
		switch {
		case (u.Scheme == "unix" || u.Scheme == "unixgram") && u.Host == "" && u.Path != "":
			return u.Scheme, u.Path, nil
		case (u.Scheme == "udp" || u.Scheme == "tcp") && u.Hostname() != "":
			return u.Scheme, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "514")), nil
		}
	}
	return "", "", fmt.Errorf("log option syslog-address=%s: use udp://HOST[:PORT], tcp://HOST[:PORT], unix:///PATH or "+
		"unixgram:///PATH; for TLS, send to a relay on the node", c.Address)
}

// logTagField matches a field of a tag, or {{index .ContainerLabels "KEY"}}.
var logTagField = regexp.MustCompile(`\{\{\s*(?:\.(\w+)|index\s+\.ContainerLabels\s+"([^"]*)")\s*\}\}`)

// ExpandTag returns the tag for a task. It has Docker's fields, and is the task's ID by default.
func (c LogConfig) ExpandTag(id, name string, t TaskSpec) (string, error) {
	_, digest, _ := strings.Cut(t.Image, "@")
	short := strings.TrimPrefix(digest, "sha256:")
	fields := map[string]string{
		"ID": id, "FullID": id, "ContainerID": id, "Name": name, "ContainerName": "/" + name, "DaemonName": "docker",
		"ImageName": t.Image, "ContainerImageName": t.Image, "ImageID": short[:min(len(short), 12)], "ImageFullID": digest,
	}
	tag, known := cmp.Or(c.Tag, "{{.ID}}"), true
	out := logTagField.ReplaceAllStringFunc(tag, func(field string) string {
		m := logTagField.FindStringSubmatch(field)
		if m[1] == "" {
			return t.Labels[m[2]]
		}
		value, ok := fields[m[1]]
		known = known && ok
		return value
	})
	if !known || strings.Contains(logTagField.ReplaceAllString(tag, ""), "{{") {
		return "", fmt.Errorf("log option tag=%s: use text with {{.ID}}, {{.FullID}}, {{.Name}}, {{.ImageName}}, "+
			`{{.ImageID}}, {{.ImageFullID}}, {{.DaemonName}} or {{index .ContainerLabels "KEY"}}`, c.Tag)
	}
	return out[:min(len(out), maxLogTag)], nil
}

func (c LogConfig) validateSending() error {
	if len(c.Tag) > maxLogTag {
		return fmt.Errorf("log option tag has %d bytes: use %d at most", len(c.Tag), maxLogTag)
	}
	if !slices.Contains([]string{"", SyslogRFC3164, SyslogRFC5424, SyslogRFC5424Micro}, c.Format) {
		return fmt.Errorf("log option syslog-format=%s: use rfc3164, rfc5424 or rfc5424micro", c.Format)
	}
	_, facility := c.SyslogFacility()
	_, _, address := c.SyslogAddress()
	_, tag := c.ExpandTag("", "", TaskSpec{})
	return cmp.Or(facility, address, tag)
}
