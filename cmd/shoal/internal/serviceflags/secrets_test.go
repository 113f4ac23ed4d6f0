package serviceflags

import (
	"testing"

	"google.golang.org/protobuf/proto"
)

func TestRemoveSecretByTarget(t *testing.T) {
	const one, two, config = " --secret source=pw,target=one", " --secret source=pw,target=two", " --config site"
	for update, want := range map[string]string{
		"--secret-rm pw":                                      config,
		"--secret-rm source=pw":                               config,
		"--secret-rm target=one":                              two + config,
		"--secret-rm target=/run/secrets/two":                 one + config,
		"--secret-rm src=pw,target=one,mode=0400":             two + config,
		"--config-rm target=/site":                            one + two,
		"--secret-rm source=other,target=one":                 one + two + config,
		"--secret-rm one --secret-rm uid=0":                   one + two + config,
		"--secret-rm target= --secret-rm source=pw,targt=one": one + two + config,
	} {
		got, _, err := updated(t, mustCreate(t, one+two+config), update)
		if want := mustCreate(t, want); err != nil || !proto.Equal(got, want) {
			t.Errorf("%s: %v\ngot  %v\nwant %v", update, err, got, want)
		}
	}
}
