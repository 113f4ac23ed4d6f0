package docker

import (
	"strings"
	"testing"
)

// A client that sends seconds for nanoseconds gets the defaults, and must learn that.
func TestTooShortHealthTimesAreReported(t *testing.T) {
	_, warnings, err := ToRun(posted(t, `{"Healthcheck":{"Test":["CMD","true"],"Interval":30,"Timeout":1500000}}`))
	if err != nil || len(warnings) != 1 || !strings.Contains(warnings[0], "interval 30ns is ignored") {
		t.Errorf("error %v, warnings %q", err, warnings)
	}
}
