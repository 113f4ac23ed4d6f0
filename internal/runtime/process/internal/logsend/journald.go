package logsend

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/journal"
)

// toJournal returns a receiver that writes to the node's journal, with the fields that Docker writes.
func toJournal(cfg Config, tag string) receiver {
	fields := map[string]string{}
	add := func(wanted, key, value string) {
		if name := fieldName(key); name != "" && slices.Contains(strings.Split(wanted, ","), key) {
			fields[name] = value
		}
	}
	for key, value := range cfg.Spec.Labels {
		add(cfg.Spec.Log.Labels, key, value)
	}
	for _, e := range cfg.Spec.Env {
		key, value, _ := strings.Cut(e, "=")
		add(cfg.Spec.Log.Env, key, value)
	}
	fields["CONTAINER_ID"], fields["CONTAINER_ID_FULL"], fields["CONTAINER_NAME"] = cfg.ID, cfg.ID, cfg.Name
	fields["CONTAINER_TAG"], fields["SYSLOG_IDENTIFIER"], fields["IMAGE_NAME"] = tag, tag, cfg.Spec.Image
	return func(_ context.Context, l line) error {
		priority := journal.PriInfo
		if l.stderr {
			priority = journal.PriErr
		}
		fields["SYSLOG_TIMESTAMP"] = l.at.Format(time.RFC3339Nano)
		return journal.Send(string(l.text), priority, fields)
	}
}

// fieldName returns a key as the journal allows it: capitals, digits and underscores, but no underscore first.
func fieldName(key string) string {
	return strings.TrimLeft(strings.Map(func(r rune) rune {
		if r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '_'
	}, strings.ToUpper(key)), "_")
}
