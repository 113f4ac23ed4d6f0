package control

import (
	"testing"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// A former version returns only under its own name and stack, and no answer has its data.
func TestKeptVersionOfASecret(t *testing.T) {
	t.Parallel()
	n := firstManager(t)
	secret := func(name, stack, data string) *shoalv1.Blob {
		return &shoalv1.Blob{Kind: string(spec.KindSecret), Name: name, Labels: map[string]string{spec.LabelStack: stack}, Data: []byte(data)}
	}
	for _, name := range []string{"pw", "other"} {
		eventually(t, "secret "+name, func() error {
			_, err := n.ctl.CreateBlob(testCtx(t), &shoalv1.CreateBlobRequest{Blob: secret(name, "shop", "first")})
			if connect.CodeOf(err) == connect.CodeAlreadyExists {
				return nil
			}
			return err
		})
	}
	eventually(t, "the record", func() error {
		_, err := n.ctl.NoteDeploy(testCtx(t), &shoalv1.NoteDeployRequest{Stack: "shop", Step: api.DeployOpen})
		return err
	})
	replace := func(b *shoalv1.Blob, kept string) (*shoalv1.Blob, error) {
		resp, err := n.ctl.ReplaceBlob(testCtx(t), &shoalv1.ReplaceBlobRequest{Blob: b, Kept: kept})
		return resp.GetBlob(), err
	}
	mustReplace := func(b *shoalv1.Blob, kept string) *shoalv1.Blob {
		t.Helper()
		now, err := replace(b, kept)
		if err != nil || len(now.GetData()) > 0 {
			t.Fatalf("%v: %v", err, now)
		}
		return now
	}
	first := mustReplace(secret("pw", "shop", "first"), "").GetId()
	mustReplace(secret("pw", "shop", "second"), "")
	if now := mustReplace(secret("pw", "shop", ""), first); now.GetId() != first {
		t.Errorf("the version is %s, want %s", now.GetId(), first)
	}
	mustReplace(secret("pw", "blog", "third"), "")
	for _, b := range []*shoalv1.Blob{secret("other", "shop", ""), secret("pw", "blog", "")} {
		if _, err := replace(b, first); connect.CodeOf(err) != connect.CodeNotFound {
			t.Errorf("%v: %v", b, err)
		}
	}
}
