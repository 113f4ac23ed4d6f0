package stack

import (
	"fmt"
	"strings"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// parseSwitch reads a key like single-writer. It takes the words that Compose takes for its own switches.
func parseSwitch(word string) (bool, error) {
	switch strings.ToLower(word) {
	case "true", "yes", "y", "on":
		return true, nil
	case "false", "no", "n", "off":
		return false, nil
	}
	return false, fmt.Errorf("%q: use true or false", word)
}

// singleWriterOption returns the key single-writer. Its value false says more than its absence.
func singleWriterOption(s *spec.ServiceSpec) shoalOption {
	o := wordOption("single-writer", &s.Task.SingleWriter, parseSwitch)
	return shoalOption{o.name, func(value any) error {
		err := o.set(value)
		s.SharesFiles = value != nil && !s.Task.SingleWriter
		return err
	}}
}

// parseWriterLease reads the key writer-lease.
func parseWriterLease(word string) (time.Duration, error) {
	d, err := time.ParseDuration(word)
	if err != nil {
		return 0, fmt.Errorf("%q: use a time with its unit, like 20s", word)
	}
	return d, spec.ValidateWriterLease(d)
}
