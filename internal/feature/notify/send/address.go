// Package send delivers messages and heartbeats. None of its errors has a secret part of an address.
package send

import (
	"errors"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
	"github.com/shoalnet/shoal/internal/model/notice"
)

// Kinds of receivers.
const (
	Webhook   = "webhook"
	Slack     = "slack"
	Ntfy      = "ntfy"
	Telegram  = "telegram"
	Mail      = "mail"
	Heartbeat = "heartbeat"
)

var kinds = map[string]string{"https": Webhook, "http": Webhook, "slack": Slack, "ntfy": Ntfy, "telegram": Telegram, "smtp": Mail}

// An Address is where a receiver is.
type Address struct {
	Kind string
	url  *url.URL
}

// Parse returns the address of a receiver.
func Parse(r notice.Receiver) (Address, error) {
	u, err := url.Parse(r.Address) // its error would quote the address
	if err != nil {
		return Address{}, errors.New("the address is no URL: write special characters of a password like %40 for @, and %2F for /")
	}
	a := Address{kinds[u.Scheme], u}
	switch {
	case a.Kind == "" || u.Host == "":
		return Address{}, errors.New("the address must begin with https://, http://, slack://, ntfy://, telegram:// or smtp://, and a host")
	case r.Heartbeat != 0 && a.Kind != Webhook:
		return Address{}, errors.New("the address of a heartbeat must begin with https:// or http://")
	case r.Heartbeat != 0:
		a.Kind = Heartbeat
	case a.Kind == Webhook:
		a = a.asSlack()
	}
	return a, nil
}

// asSlack returns the address of Slack's webhooks in the library's form. Any other stays as it is.
func (a Address) asSlack() Address {
	token, ok := strings.CutPrefix(a.url.Path, "/services/")
	if !ok || a.url.Host != "hooks.slack.com" {
		return a
	}
	return Address{Slack, &url.URL{Scheme: "slack", User: url.UserPassword("hook", strings.ReplaceAll(token, "/", "-")), Host: "webhook"}}
}

const (
	minSecret = 4   // bytes of the shortest part of an address that is hidden
	maxError  = 300 // characters
)

// hide returns an error on one line, without the parts of the address. An IP address stays.
func (a Address) hide(err error) error {
	if err == nil {
		return nil
	}
	if call, ok := errors.AsType[*url.Error](err); ok {
		err = call.Err
	}
	password, _ := a.url.User.Password()
	secrets := append(strings.Split(a.url.Path, "/"), a.url.User.Username(), password)
	if a.Kind == Slack {
		secrets = append(secrets, strings.Split(password, "-")...)
	}
	for _, values := range a.url.Query() {
		secrets = append(secrets, values...)
	}
	if _, named := netip.ParseAddr(a.url.Hostname()); named != nil && strings.Contains(a.url.Hostname(), ".") {
		secrets = append(secrets, a.url.Hostname())
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	text := err.Error()
	for _, s := range secrets {
		if len(s) >= minSecret {
			text = strings.NewReplacer(s, "***", url.QueryEscape(s), "***", url.PathEscape(s), "***").Replace(text)
		}
	}
	return errors.New(printable.Line(prose.Clip(text, maxError)))
}
