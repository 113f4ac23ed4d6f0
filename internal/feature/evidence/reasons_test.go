package evidence

import "testing"

func TestDropReasons(t *testing.T) {
	for name, want := range map[string]struct{ harmless, grave bool }{
		"":                    {harmless: true},
		"SOCKET_CLOSE":        {harmless: true},
		"TCP_OLD_DATA":        {harmless: true},
		"SOCKET_RCVBUFF":      {},
		"QUEUE_PURGE":         {},
		"PROTO_MEM":           {},
		"TCP_MD5FAILURE":      {grave: true},
		"TCP_AONOTFOUND":      {grave: true},
		"TCP_CSUM":            {grave: true},
		"TCP_LISTEN_OVERFLOW": {grave: true},
		"NO_SOCKET":           {grave: true},
	} {
		if harmless(name) != want.harmless || IsGrave(name) != want.grave {
			t.Errorf("%q: harmless=%t, grave=%t; want %+v", name, harmless(name), IsGrave(name), want)
		}
	}
}
