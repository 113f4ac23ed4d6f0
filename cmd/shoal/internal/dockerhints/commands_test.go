package dockerhints

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestHintsAgreeWithTheSocket checks that a hint sends people to Docker's socket exactly if the command works there.
func TestHintsAgreeWithTheSocket(t *testing.T) {
	routes, err := os.ReadFile("../../../../internal/feature/docker/api/routes.go")
	if err != nil {
		t.Fatal(err)
	}
	for command, route := range map[string]string{
		"create": "POST /containers/create", "container prune": "POST /containers/prune",
		"pause": "POST /containers/{ref}/pause", "unpause": "POST /containers/{ref}/unpause",
		"update": "POST /containers/{ref}/update", "diff": "GET /containers/{ref}/changes",
		"export": "GET /containers/{ref}/export", "commit": "POST /commit",
		"push": "POST /images/{name...}", "tag": "POST /images/{name...}", "history": "GET /images/{name...}",
		"system df": "GET /system/df", "system prune": "POST /volumes/prune",
		"build": "POST /build", "search": "GET /images/search", "plugin": "/plugins/{rest...}",
		"checkpoint": "POST /containers/{ref}/checkpoints",
	} {
		handler := regexp.MustCompile(`"` + regexp.QuoteMeta(route) + `": +(\w+)`).FindSubmatch(routes)
		served := handler != nil && string(handler[1]) != "lacking"
		hint := ForCommand(strings.Fields(command))
		if hint == "" || strings.Contains(hint, "'docker "+command+"'"+atSocket) != served {
			t.Errorf("docker %s is served: %t, but the hint is %q", command, served, hint)
		}
	}
}
