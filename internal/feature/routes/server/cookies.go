package server

import (
	"hash/fnv"
	"math/rand/v2"
	"net/http"
	"strconv"
)

// canaryCookie begins the name of the cookie that keeps a browser with one version of a service. Its value is a
// number below 100, and the canary gets those below its share. So a larger share moves no browser back.
const canaryCookie = "shoal-canary-"

// digest returns a short name for an ID, which tells clients nothing.
func digest(id string) string {
	h := fnv.New64a()
	h.Write([]byte(id))
	return strconv.FormatUint(h.Sum64(), 36)
}

func (x *exchange) cookie(name string) string {
	if c, err := x.r.Cookie(name); err == nil {
		return c.Value
	}
	return ""
}

// demand returns what the request asks of the balancer.
func (x *exchange) demand() demand {
	svc := x.route.svc
	d := demand{client: x.settings.Ruled(x.client), port: x.port}
	if name := x.route.options.Sticky; name != "" {
		d.replica = x.cookie(name)
	}
	task, has := x.peer.login(svc)
	if x.private = has || hasLogin(x.r); task != "" {
		d.replica = digest(task)
	}
	if now := svc.now.Load(); now.Canary > 0 {
		name := canaryCookie + digest(svc.id)
		lot, err := strconv.ParseUint(x.cookie(name), 10, 8)
		if d.lot = int(lot); err != nil || lot >= 100 {
			if d.lot = rand.IntN(100); !byAddress(now.Mode, now.Affinity) {
				x.cookies = append(x.cookies, http.Cookie{Name: name, Value: strconv.Itoa(d.lot)})
			}
		}
	}
	return d
}

// setCookies adds the balancer's cookies to a replica's response.
func (x *exchange) setCookies(h http.Header) {
	if name := x.route.options.Sticky; name != "" && x.task != "" && x.cookie(name) != digest(x.task) {
		x.cookies = append(x.cookies, http.Cookie{Name: name, Value: digest(x.task)})
	}
	for _, c := range x.cookies {
		c.Path, c.HttpOnly, c.Secure, c.SameSite = "/", true, x.secure, http.SameSiteLaxMode
		h.Add("Set-Cookie", c.String())
	}
}
