package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// generated returns the code for shoal.proto with some of its text replaced.
func generated(t *testing.T, oldAndNew ...string) ([]byte, error) {
	t.Helper()
	text, err := os.ReadFile("../../../api/shoal/v1/shoal.proto")
	if err != nil {
		t.Fatal(err)
	}
	root, changed := t.TempDir(), strings.NewReplacer(oldAndNew...).Replace(string(text))
	if err := os.WriteFile(filepath.Join(root, "shoal.proto"), []byte(changed), 0o600); err != nil {
		t.Fatal(err)
	}
	req, err := compile(root, []string{"shoal.proto"})
	if err != nil {
		t.Fatal(err)
	}
	return settings(req)
}

func TestEveryMismatchIsNamed(t *testing.T) {
	_, err := generated(t, "int64 shm_size =", "int32 shm_size =", "int64 affinity_ms =", "int64 sticky =")
	for _, want := range []string{
		"shoal.v1.Container.shm_size can't hold spec.Container.ShmSize: give it the type int64",
		"spec.Balance.Affinity is not in the API: add 'int64 affinity_ms = ",
	} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
