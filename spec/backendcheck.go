package spec

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// BackendCheck is how servers outside of the cluster are checked. The zero value connects to their first port each second.
type BackendCheck struct {
	None     bool
	Port     uint16        // 0: the backend's first
	Interval time.Duration // 0: the default
}

// ParseBackendCheck reads none, tcp, or options like port=8008,interval=10s.
func ParseBackendCheck(text string) (c BackendCheck, _ error) {
	switch text = strings.ToLower(strings.TrimSpace(text)); text {
	case "", "tcp":
		return c, nil
	case "none":
		return BackendCheck{None: true}, nil
	}
	for option := range strings.SplitSeq(text, ",") {
		var wrong error
		switch key, value, _ := strings.Cut(strings.TrimSpace(option), "="); key {
		case "port":
			n, err := strconv.ParseUint(value, 10, 16)
			if c.Port = uint16(n); err != nil || n == 0 {
				wrong = errors.New("use a port from 1 to 65535")
			}
		case "interval":
			if c.Interval, _ = time.ParseDuration(value); c.Interval < time.Second || c.Interval > time.Hour {
				wrong = errors.New("use an interval from 1s to 1h")
			}
		default:
			wrong = errors.New("use none, tcp, or options like port=8008,interval=10s")
		}
		if wrong != nil {
			return BackendCheck{}, fmt.Errorf("backend check %.60q: %w", text, wrong)
		}
	}
	return c, nil
}

// String returns the one spelling of a check, which is empty for the default.
func (c BackendCheck) String() string {
	var options []string
	if c.None {
		return "none"
	}
	if c.Port != 0 {
		options = append(options, fmt.Sprint("port=", c.Port))
	}
	if c.Interval != 0 {
		options = append(options, fmt.Sprint("interval=", c.Interval))
	}
	return strings.Join(options, ",")
}
