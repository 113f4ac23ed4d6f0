package api

import (
	"net/http"
	"testing"

	"github.com/moby/moby/api/types/swarm"
	moby "github.com/moby/moby/client"
)

func annotated(name, team string) swarm.Annotations {
	return swarm.Annotations{Name: name, Labels: map[string]string{"team": team}}
}

func TestSecrets(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	create := func(s swarm.SecretSpec) (moby.SecretCreateResult, error) {
		return n.SecretCreate(ctx, moby.SecretCreateOptions{Spec: s})
	}
	pw := swarm.SecretSpec{Annotations: annotated("p-w", "a"), Data: []byte("hush")}
	made, err := create(pw)
	n.succeeds(http.StatusCreated, err)
	must(t, errOf(create(swarm.SecretSpec{Annotations: annotated("p-w2", "b"), Data: pw.Data})))
	n.fails(409, "secret p-w already exists", errOf(create(pw)))
	n.fails(400, "empty", errOf(create(swarm.SecretSpec{Annotations: annotated("x", "")})))
	n.fails(413, "more than", errOf(create(swarm.SecretSpec{Data: make([]byte, maxBody*3/4+1)})))
	n.fails(501, "secret driver vault", errOf(create(swarm.SecretSpec{Driver: &swarm.Driver{Name: "vault"}})))
	n.lists(func(f moby.Filters) ([]string, error) {
		got, err := n.SecretList(ctx, moby.SecretListOptions{Filters: f})
		return namesOf(got.Items, func(s swarm.Secret) string { return s.Spec.Name + string(s.Spec.Data) }), err
	}, map[string]string{
		"": "p-w p-w2", "name=p-w": "p-w p-w2", "names=p-w": "p-w", "id=" + made.ID: "p-w", "label=team=b": "p-w2",
	})

	inspect := func() (moby.SecretInspectResult, error) {
		return n.SecretInspect(ctx, "p-w", moby.SecretInspectOptions{})
	}
	update := func(name, team, data string) error {
		is, err := inspect()
		must(t, err)
		return errOf(n.SecretUpdate(ctx, "p-w", moby.SecretUpdateOptions{Version: is.Secret.Version,
			Spec: swarm.SecretSpec{Annotations: annotated(name, team), Data: []byte(data)}}))
	}
	n.succeeds(http.StatusOK, update("p-w", "c", "hush"))
	n.fails(400, "only updates to Labels are allowed", update("other", "d", ""))
	n.fails(400, "data", update("p-w", "d", "other"))
	got, err := inspect()
	must(t, err)
	sameJSON(t, "the secret, without its data", got.Secret.Spec, swarm.SecretSpec{Annotations: annotated("p-w", "c")})

	s := replicated("web", 0)
	s.TaskTemplate.ContainerSpec.Secrets = []*swarm.SecretReference{
		{SecretID: made.ID, SecretName: "p-w", File: &swarm.SecretReferenceFileTarget{Name: "p-w", Mode: 0o400}}}
	n.create(s)
	n.fails(400, "web", errOf(n.SecretRemove(ctx, "p-w", moby.SecretRemoveOptions{})))
	must(t, errOf(n.ServiceRemove(ctx, "web", moby.ServiceRemoveOptions{})))
	n.succeeds(http.StatusNoContent, errOf(n.SecretRemove(ctx, "p-w", moby.SecretRemoveOptions{})))
	n.fails(404, "secret p-w not found", errOf(inspect()))
}

func TestConfigs(t *testing.T) {
	n, ctx := newManager(t), t.Context()
	site := swarm.ConfigSpec{Annotations: annotated("site", "a"), Data: []byte("{{.Service.Name}}"),
		Templating: &swarm.Driver{Name: "golang"}}
	made, err := n.ConfigCreate(ctx, moby.ConfigCreateOptions{Spec: site})
	n.succeeds(http.StatusCreated, err)
	n.fails(409, "config site already exists", errOf(n.ConfigCreate(ctx, moby.ConfigCreateOptions{Spec: site})))
	n.fails(404, "secret site not found", errOf(n.SecretInspect(ctx, "site", moby.SecretInspectOptions{})))
	n.lists(func(f moby.Filters) ([]string, error) {
		got, err := n.ConfigList(ctx, moby.ConfigListOptions{Filters: f})
		return namesOf(got.Items, func(c swarm.Config) string { return c.Spec.Name }), err
	}, map[string]string{"": "site", "name=si": "site", "names=si": "", "label=team=b": ""})

	was, err := n.ConfigInspect(ctx, made.ID, moby.ConfigInspectOptions{})
	must(t, err)
	sameJSON(t, "the config", was.Config.Spec, site)
	site.Labels["team"] = "b"
	change := moby.ConfigUpdateOptions{Version: was.Config.Version, Spec: site}
	n.succeeds(http.StatusOK, errOf(n.ConfigUpdate(ctx, "site", change)))
	is, err := n.ConfigInspect(ctx, "site", moby.ConfigInspectOptions{})
	must(t, err)
	sameJSON(t, "the updated config", is.Config.Spec, site)
	n.succeeds(http.StatusNoContent, errOf(n.ConfigRemove(ctx, "site", moby.ConfigRemoveOptions{})))
	n.fails(404, "config site not found", errOf(n.ConfigUpdate(ctx, "site", change)))
}
