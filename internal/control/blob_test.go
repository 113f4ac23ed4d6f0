package control

import (
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// TestUpdateBlob: a secret's data stay, and one that is posted again as it is takes no entry of
// the log.
func TestUpdateBlob(t *testing.T) {
	t.Parallel()
	n := firstManager(t)
	labels := map[string]string{"a": "b"}
	eventually(t, "secret", func() error {
		_, err := n.ctl.CreateBlob(testCtx(t), &shoalv1.CreateBlobRequest{Blob: &shoalv1.Blob{Kind: string(spec.KindSecret), Name: "pw", Labels: labels, Data: []byte("x")}})
		if connect.CodeOf(err) == connect.CodeAlreadyExists {
			return nil
		}
		return err
	})
	update := func(labels map[string]string, data string) (*shoalv1.Blob, error) {
		resp, err := n.ctl.UpdateBlob(testCtx(t), &shoalv1.UpdateBlobRequest{Kind: string(spec.KindSecret), Ref: "pw", Labels: labels, Data: []byte(data)})
		if err != nil {
			return nil, err
		}
		return resp.Blob, nil
	}
	was, err := update(labels, "x")
	if err != nil || was.Name != "pw" || len(was.Data) > 0 {
		t.Fatalf("%v: %v", err, was)
	}
	if now, err := update(labels, "x"); err != nil || now.UpdatedMs != was.UpdatedMs || now.Version != was.Version {
		t.Errorf("%v: an unchanged secret was changed: %v, was %v", err, now, was)
	}
	if now, err := update(map[string]string{"a": "c"}, "x"); err != nil || now.Labels["a"] != "c" {
		t.Errorf("%v: %v", err, now)
	}
	if _, err := update(labels, "y"); connect.CodeOf(err) != connect.CodeInvalidArgument {
		t.Errorf("other data: %v", err)
	}
}
