package conceal

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestChanges(t *testing.T) {
	got := Changes([]string{"SAME=a", "LEVEL=info", "OLD=1", "BARE", "TWICE=1", "TWICE=2"}, []string{"NEW=1", "LEVEL=debug", "SAME=a", "BARE=", "TWICE=2"})
	if want := []string{"BARE changes", "LEVEL changes", "NEW is added", "OLD is removed"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestIsSecret(t *testing.T) {
	for want, names := range map[bool]string{
		true:  "DB_PASSWORD PGPASSWORD db_pass MYSQL_PWD PW SECRET_KEY_BASE JWT_SECRET API_TOKEN APP_KEY apikey PIN BASIC_AUTH",
		false: "PWD TZ BYPASS KEYCLOAK_HOST POSTGRES_PASSWORD_FILE TOKEN_URL ALLOW_EMPTY_PASSWORD AUTHOR AWS_ACCESS_KEY_ID PING",
	} {
		for name := range strings.FieldsSeq(names) {
			if IsSecret(name) != want {
				t.Errorf("IsSecret(%s) is not %t", name, want)
			}
		}
	}
}

func TestHider(t *testing.T) {
	h := NewHider(map[string]string{"PW": `a"bc`, "TOKEN": `a"bcd`, "PIN": "80", "TAG": "latest"})
	got := h.Error(fmt.Errorf("%q, %s, port 80 of web:latest", `a"bc`, `a"bcd`)).Error()
	if want := `"${PW}", ${TOKEN}, port 80 of web:latest`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
