package client

import (
	"fmt"
	"testing"

	"github.com/shoalnet/shoal/api"
)

func TestEditRoutes(t *testing.T) {
	have, err := WithRoutes(nil, []string{"a.test:80", "A.test.:80", "a.test/api:81", "bücher.test:82"})
	if err == nil {
		have, err = WithRoutes(have, []string{"http://a.test:90"})
	}
	if err == nil {
		have, err = WithoutRoutes(have, []string{"https://BÜCHER.test/"})
	}
	if got, _ := api.ToRoutes(have); err != nil || fmt.Sprint(got) != "[http://a.test:90 a.test/api:81]" {
		t.Errorf("got %v, %v", got, err)
	}
	if _, err := WithRoutes(nil, []string{"a.test:80", "a.test:81"}); err == nil {
		t.Error("one route got two ports")
	}
	for _, missing := range []string{"b.test", "a.test/ap", "a.test:80"} {
		if _, err := WithoutRoutes(have, []string{missing}); err == nil {
			t.Errorf("%s was removed", missing)
		}
	}
}
