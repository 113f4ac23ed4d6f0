package serviceflags

import "testing"

// TestMain has a login for the registry r.test only.
func TestUpdateRenewsLogin(t *testing.T) {
	for _, c := range []struct {
		image, line string
		renewed     bool
	}{
		{"r.test/web", "--with-registry-auth", true},
		{"r.test/web", "--with-registry-auth=false", false},
		{"other.test/web", "--with-registry-auth", false},
	} {
		was := mustCreate(t, "")
		was.Task.Container.Image, was.Task.Container.RegistryAuth = c.image, "old"
		got, changed, err := updated(t, was, c.line)
		login := got.Task.Container.RegistryAuth
		if err != nil || changed != c.renewed || login == "" || (login != "old") != c.renewed {
			t.Errorf("%s of %s: login %q, changed %v, %v", c.line, c.image, login, changed, err)
		}
	}
}
