package access

import (
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func TestHideOptionsInLabelOfRoutes(t *testing.T) {
	for label, want := range map[string]string{
		`a.test:80,secret=tls,request-header="X-Key: s3 cret" http://b.test/x:81`: "a.test:80,secret=tls http://b.test/x:81",
		`a.test,redirect-to=https://b.test/?key=s3cret`:                           "a.test",
		`a.test:80,request-header="X-Key: s3 cret`:                                Hidden,
	} {
		for _, see := range []See{Viewable, Discovery} {
			labels := map[string]string{spec.LabelRoutes: label}
			service, event := &shoalv1.Service{Spec: &shoalv1.ServiceSpec{Labels: labels}}, &shoalv1.Event{Attributes: labels}
			Hide(service, see, nil)
			Hide(event, see, nil)
			for _, got := range []string{service.GetSpec().GetLabels()[spec.LabelRoutes], event.GetAttributes()[spec.LabelRoutes]} {
				if got != want || labels[spec.LabelRoutes] != label {
					t.Errorf("%s is shown as %q, want %q", label, got, want)
				}
			}
		}
	}
}
