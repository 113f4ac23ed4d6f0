package send

import (
	"bufio"
	"encoding/json"
	"io"
	"mime"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/nicholas-fedor/shoutrrr/pkg/types"

	"github.com/shoalnet/shoal/internal/model/notice"
)

const markup = "<!channel> <b>bold</b> [link](https://example.com) & più"

var message = notice.Message{ID: "m1", State: notice.Problem, Title: "Service " + markup, Text: "first line\n.\n" + markup}

func parse(t *testing.T, address string) Address {
	t.Helper()
	a, err := Parse(notice.Receiver{Address: address})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

type request struct {
	*http.Request
	body string
}

// serve returns the host of a server that gives one answer, and the requests that it gets.
func serve(t *testing.T, status int, answer string) (host string, got chan request) {
	t.Helper()
	got = make(chan request, 10)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- request{r, string(body)}
		w.Header().Set("Location", "/login")
		w.WriteHeader(status)
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(s.Close)
	return s.Listener.Addr().String(), got
}

func fields(t *testing.T, r request) (out map[string]any) {
	t.Helper()
	if err := json.Unmarshal([]byte(r.body), &out); err != nil {
		t.Fatal(err)
	}
	return out
}

func mustSend(t *testing.T, address string) {
	t.Helper()
	if err := parse(t, address).Send(t.Context(), message); err != nil {
		t.Fatal(err)
	}
}

func TestWebhook(t *testing.T) {
	host, got := serve(t, http.StatusNoContent, "")
	mustSend(t, "http://ann:p%40ss@"+host+"/hook?title=mine&sig=a%2Fb")
	r := <-got
	user, password, _ := r.BasicAuth()
	if user+" "+password != "ann p@ss" || r.URL.RawQuery != "title=mine&sig=a%2Fb" {
		t.Errorf("%s:%s asked for %s", user, password, r.URL)
	}
	if f := fields(t, r); f["message"] != message.Text || f["title"] != message.Title || f["state"] != "problem" {
		t.Errorf("got %v", f)
	}
}

func TestNtfy(t *testing.T) {
	host, got := serve(t, http.StatusOK, "{}")
	mustSend(t, "ntfy://"+host+"/topic?disabletls=yes&markdown=yes")
	r := <-got
	rendered := r.Header.Get("Markdown") == "yes" || strings.Contains(r.Header.Get("Content-Type"), "markdown")
	if r.URL.Path != "/topic" || r.body != message.Text || rendered {
		t.Errorf("got %s %v %q", r.URL, r.Header, r.body)
	}
}

func TestTelegram(t *testing.T) {
	host, got := serve(t, http.StatusOK, `{"ok":true,"result":{}}`)
	mustSend(t, "telegram://123456:secret-token@telegram?chats=-100&parsemode=Markdown&apiurl=http://"+host)
	f := fields(t, <-got)
	text, _ := f["text"].(string)
	if f["parse_mode"] != "HTML" || strings.Count(text, "&lt;b&gt;bold") != 2 {
		t.Errorf("got %v", f)
	}
}

// toHost sends every request to one host instead.
type toHost string

func (h toHost) Do(r *http.Request) (*http.Response, error) {
	r.Header.Set("Meant", r.URL.String())
	r.URL.Scheme, r.URL.Host = "http", string(h)
	return direct.Do(r)
}

func TestSlack(t *testing.T) {
	const address = "https://hooks.slack.com/services/T00000000/B00000000/XXXXXXXXXXXXXXXXXXXXXXXX"
	host, got := serve(t, http.StatusOK, "ok")
	a := parse(t, address)
	s, text, params := a.render(message)
	s.(types.HTTPClientSetter).SetHTTPClient(toHost(host)) //nolint:forcetypeassert // a test
	if err := a.by(t.Context(), s, text, params); err != nil {
		t.Fatal(err)
	}
	r := <-got
	title, _ := fields(t, r)["text"].(string)
	if r.Header.Get("Meant") != address || !strings.HasPrefix(title, "Service &lt;!channel&gt;") {
		t.Errorf("%s got %s", r.Header.Get("Meant"), r.body)
	}
	if strings.Contains(r.body, "<") || strings.Contains(r.body, `\u003c`) {
		t.Errorf("markup in %s", r.body)
	}
}

// takeMail speaks SMTP with one client, and returns its mail.
func takeMail(l net.Listener) (data string) {
	c, err := l.Accept()
	if err != nil {
		return ""
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(Timeout))
	talk := textproto.NewConn(c)
	for answer := "220 ready"; talk.PrintfLine("%s", answer) == nil; {
		line, err := talk.ReadLine()
		answer = "250 ok"
		switch {
		case err != nil:
			return data
		case line == "QUIT":
			answer = "221 bye"
		case line == "DATA":
			_ = talk.PrintfLine("354 go on")
			all, _ := talk.ReadDotBytes()
			data = string(all)
		}
	}
	return data
}

func TestMail(t *testing.T) {
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	got := make(chan string, 1)
	go func() { got <- takeMail(l) }()
	mustSend(t, "smtp://"+l.Addr().String()+"/?from=shoal@example.com&to=ops@example.com&usehtml=yes")
	m, err := mail.ReadMessage(bufio.NewReader(strings.NewReader(<-got)))
	if err != nil {
		t.Fatal(err)
	}
	subject, _ := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
	body, _ := io.ReadAll(m.Body)
	plain := strings.HasPrefix(m.Header.Get("Content-Type"), "text/plain")
	if subject != message.Title || !plain || !strings.Contains(string(body), "first line\n.\n<!channel>") {
		t.Errorf("got %v\n%s", m.Header, body)
	}
}

func TestErrorsKeepSecrets(t *testing.T) {
	moved, _ := serve(t, http.StatusFound, "")
	echoes, _ := serve(t, http.StatusForbidden, `{"error":"hunter2 is wrong\u001b[2J","description":"hunter2 is wrong\u001b[2J"}`)
	for address, want := range map[string]string{
		"http://" + moved + "/hunter2":                                       "302 Found",
		"http://ann:hunter2@127.0.0.1:1/hunter2?key=hunter2":                 "connection refused",
		"ntfy://" + echoes + "/hunter2?disabletls=yes":                       "is wrong",
		"telegram://123456:hunter2@telegram?chats=1&apiurl=http://" + echoes: "is wrong",
		"telegram://hunter2@telegram?apiurl=http://127.0.0.1:1":              "incomplete or wrong",
		"slack://hunter2@webhook":                                            "incomplete or wrong",
		"smtp://ann:hunter2@127.0.0.1:1/":                                    "incomplete or wrong",
	} {
		err := parse(t, address).Send(t.Context(), message)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", address, err, want)
		} else if strings.Contains(err.Error(), "hunter2") || strings.Contains(err.Error(), "\x1b") {
			t.Errorf("%s: got %q", address, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{"https://a:b@c/d?e=f", "https://hooks.slack.com/services/", "smtp://%zz", "ntfy:topic", "slack://"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, address string) {
		a, err := Parse(notice.Receiver{Address: address + "#hunter2"})
		if err != nil {
			if strings.Contains(err.Error(), "hunter2") {
				t.Errorf("got %q", err)
			}
			return
		}
		if s, _, _ := a.render(message); s != nil {
			_ = a.hide(s.Initialize(a.url, nil)) // neither may panic
		}
	})
}
