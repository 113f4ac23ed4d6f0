package serviceflags

import (
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
)

func TestRemovingWhatAServiceLacksWarns(t *testing.T) {
	was := mustCreate(t, "-p 8080:80 -p 53:53/udp -e A=1 -l a=1 --container-label c=1 --dns 192.0.2.1 --add-host h:192.0.2.2 "+
		"--network-alias www --tmpfs /a --mount source=vol,target=/b --group g --sysctl net.core.somaxconn=9 "+
		"--ulimit nofile=9 --constraint node.role==worker --placement-pref spread=node.labels.z")
	warnings := func(line string) string {
		f, args := parsed(t, Update, strings.Fields(line)...)
		var out strings.Builder
		f.cmd.SetErr(&out)
		if _, err := f.Update(t.Context(), client.EditService(&shoalv1.Service{Spec: was}), args); err != nil {
			t.Errorf("%s: %v", line, err)
		}
		return out.String()
	}
	for _, c := range []struct{ flag, present, absent string }{
		{"publish", "80", "9999"}, {"publish", "8080", "80/udp"}, {"publish", "8080:80", "8081:80"}, {"publish", "53/udp", "53"},
		{"env", "A", "B"}, {"label", "a", "c"}, {"container-label", "c", "a"}, {"dns", "192.0.2.1", "192.0.2.9"},
		{"host", "h", "i"}, {"network-alias", "www", "w"}, {"tmpfs", "/a", "/c"}, {"mount", "/b", "vol"}, {"group", "g", "h"},
		{"sysctl", "net.core.somaxconn", "net.x"}, {"ulimit", "nofile", "nproc"},
		{"constraint", "node.role==worker", "node.role==manager"}, {"placement-pref", "spread=node.labels.z", "spread=node.labels.y"},
	} {
		flag := "--" + c.flag + "-rm "
		got := warnings(flag + c.present + " " + flag + c.absent)
		if !strings.HasPrefix(got, "warning: "+flag+c.absent+" removes nothing") || strings.Count(got, "\n") != 1 {
			t.Errorf("%s%s and %s: got %q, want one warning about the second", flag, c.present, c.absent, got)
		}
	}
}
