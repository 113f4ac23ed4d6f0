package send

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/slack"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/chat/telegram"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/email/smtp"
	"github.com/nicholas-fedor/shoutrrr/pkg/services/push/ntfy"
	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/shoalnet/shoal/internal/model/notice"
)

// Timeout bounds one attempt.
const Timeout = 10 * time.Second

// Send delivers a message. A receiver of heartbeats gets a heartbeat instead.
func (a Address) Send(ctx context.Context, m notice.Message) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	err := a.send(ctx, m)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("no answer within %s", Timeout)
	}
	return a.hide(err)
}

// slackText keeps Slack from reading mentions and links in a text.
var slackText = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

type service interface {
	types.Service
	types.ContextSender
}

// render returns the library's service for a message, or nil. It turns markup off, whatever the address asks for.
func (a Address) render(m notice.Message) (s service, text string, params types.Params) {
	switch a.Kind {
	case Slack:
		return &slack.Service{}, slackText.Replace(m.Text), types.Params{"title": slackText.Replace(m.Title)}
	case Ntfy:
		return &ntfy.Service{}, m.Text, types.Params{"title": m.Title, "markdown": "no"}
	case Telegram:
		return &telegram.Service{}, m.Text, types.Params{"title": m.Title, "parsemode": "None", "preview": "no"}
	case Mail:
		return &smtp.Service{}, m.Text, types.Params{"title": m.Title, "usehtml": "no"}
	}
	return nil, "", nil
}

func (a Address) send(ctx context.Context, m notice.Message) error {
	if s, text, params := a.render(m); s != nil {
		return a.by(ctx, s, text, params)
	}
	if a.Kind == Heartbeat {
		return a.request(ctx, http.MethodGet, nil)
	}
	body, err := json.Marshal(map[string]string{
		"id": m.ID, "state": m.State, "title": m.Title, "message": m.Text, "time": time.UnixMilli(m.At).UTC().Format(time.RFC3339),
	})
	if err != nil {
		return err
	}
	return a.request(ctx, http.MethodPost, body)
}

func (a Address) by(ctx context.Context, s service, text string, params types.Params) error {
	if err := s.Initialize(new(*a.url), nil); err != nil {
		return fmt.Errorf("the address is incomplete or wrong: %w", err)
	}
	return s.SendContext(ctx, text, &params)
}

// direct follows no redirect: that would drop the message, and a login page would count as a success.
var direct = &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}

func (a Address) request(ctx context.Context, method string, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, method, a.url.String(), bytes.NewReader(body))
	if err != nil {
		return err
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	req.Close = true // the next one may come days later
	resp, err := direct.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode < http.StatusOK || resp.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("the server answers %d %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}
