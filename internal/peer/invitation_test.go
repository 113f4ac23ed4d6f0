package peer

import (
	"reflect"
	"strings"
	"testing"
)

func FuzzInvitation(f *testing.F) {
	want := Invitation{Token{Digest([]byte("root")), NewSecret()}, []string{"192.0.2.1:2377", "[2001:db8::1]:2377"}}
	text := want.String()
	for _, saved := range []string{text, strings.ToUpper(text), "\ufeff" + text[:70] + "\r\n  " + text[70:] + "\r\n"} {
		if got, err := ParseInvitation(saved); err != nil || !reflect.DeepEqual(got, want) {
			f.Errorf("%q: got %v, %v", saved, got, err)
		}
		f.Add(saved)
	}
	for i := range text {
		if _, err := ParseInvitation(text[:i] + text[i+1:]); err == nil {
			f.Errorf("an invitation without its character %d is accepted", i)
		}
	}
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := ParseInvitation(text); err == nil {
			if again, err := ParseInvitation(got.String()); err != nil || !reflect.DeepEqual(got, again) {
				t.Errorf("%q is %v, and then %v, %v", text, got, again, err)
			}
		}
	})
}
