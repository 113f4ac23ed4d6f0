package joining

import (
	"errors"
	"strings"
	"testing"

	"connectrpc.com/connect"
)

func TestManagerAddr(t *testing.T) {
	for in, want := range map[string]string{
		"192.0.2.1": "192.0.2.1:2377", "192.0.2.1:99": "192.0.2.1:99", "fd00::1": "[fd00::1]:2377", "[fd00::1]": "[fd00::1]:2377", "[FD00:0::1]:99": "[fd00::1]:99",
		"::ffff:192.0.2.1": "192.0.2.1:2377", "node1": "node1:2377", "node1:99": "node1:99",
	} {
		if got, err := ManagerAddr(in); err != nil || got != want {
			t.Errorf("%s: %s, %v, want %s", in, got, err, want)
		}
	}
	for in, want := range map[string]string{"fe80::1%eth0": "link-local", "[fe80::1%eth0]:2377": "link-local", "[::]": "not the address", "0.0.0.0:2377": "not the address"} {
		if got, err := ManagerAddr(in); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %s, %v, want %q", in, got, err, want)
		}
	}
}

func TestExplainBlamesThePortOnlyIfNobodyAnswers(t *testing.T) {
	refused := connect.NewError(connect.CodeUnavailable, errors.New("connection refused"))
	if got := Explain("192.0.2.1:2377", refused).Error(); !strings.Contains(got, "port 2377/tcp") {
		t.Errorf("without an answer: %s", got)
	}
	answer := connect.NewWireError(connect.CodeUnavailable, errors.New("the cluster has no leader"))
	if got := Explain("192.0.2.1:2377", answer).Error(); got != answer.Error() {
		t.Errorf("with a manager's answer: %s", got)
	}
}

func TestClusterOf(t *testing.T) {
	if _, err := ClusterOf(nil); err == nil {
		t.Error("an answer without a cluster is taken")
	}
}
