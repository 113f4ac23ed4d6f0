package stack

import (
	"runtime"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/docker"
)

// deployers of a stack.
const (
	byFormer   = iota // 8c66c49
	byReleased        // 8d87fee
	byPresent
)

// TestEditsAfterAnUpgrade deploys some files, and then others. scripts/compat has the unchanged files, with recordings
// of the real releases.
func TestEditsAfterAnUpgrade(t *testing.T) {
	const kept, labelled = "volumes: {data: {name: kept}}", "volumes: {data: {labels: {a: b}}}"
	volume := web("volumes: ['data:/data']") + kept
	password := func(value string) files {
		return files{"shop.yml": web("environment: [PASSWORD]"), ".env": "PASSWORD=" + value}
	}
	nested := func(env string) files {
		return files{"shop.yml": web("environment: ['DB=${HOST:-${OTHER}}']"), ".env": env}
	}
	test := func(word string) files {
		return files{"shop.yml": web("healthcheck: {test: [CMD, a]}"), "more.yml": web("healthcheck: {test: [CMD, " + word + "]}")}
	}
	extending := func(keys string) files {
		return files{"shop.yml": web("extends: {file: a.yml, service: web}, user: a, "+keys) + kept, "a.yml": web("volumes: ['/srv:/data']")}
	}
	for name, c := range map[string]struct {
		by            int
		before, after files
		want          string // in the error; "": the deploy goes on
	}{
		"old volume":       {byFormer, files{"shop.yml": volume, "more.yml": labelled}, nil, "shop.yml:3, more.yml:1: "},
		"released volume":  {byReleased, files{"shop.yml": volume, "more.yml": labelled}, nil, ""},
		"marked volume":    {byPresent, files{"shop.yml": volume}, files{"shop.yml": volume, "more.yml": labelled}, ""},
		"renamed volume":   {byFormer, files{"shop.yml": volume}, files{"shop.yml": volume, "more.yml": "volumes: {data: {name: other}}"}, ""},
		"old password":     {byFormer, password("hush1"), password("hush2"), "variable PASSWORD loses its value"},
		"released secret":  {byReleased, password("hush1"), password("hush2"), ""},
		"old default":      {byFormer, nested("OTHER=hush1"), nested("OTHER=hush2"), "shop.yml:2: "},
		"released default": {byReleased, nested("HOST=a\nOTHER=b"), nested("OTHER=b"), ""},
		"old test":         {byFormer, test("b"), test("c"), "test: !override"},
		"released test":    {byReleased, test("b"), test("c"), ""},
		"released extends": {byReleased, extending(""), extending("tty: true, volumes: ['data:/data']"), ""},
		"released, new line": {byReleased, password("hush1"),
			files{"shop.yml": web("environment: [PASSWORD], tty: true"), "more.yml": web("tty: false"), ".env": "PASSWORD=a"}, ""},
		"old, misleading edit": {byFormer, files{"shop.yml": web("tty: true, volumes: ['data:/data']") + kept, "more.yml": labelled},
			files{"shop.yml": web("tty: true, volumes: ['data:/data']") + kept, "more.yml": web("tty: false") + labelled}, "volume kept"},
	} {
		t.Run(name, func(t *testing.T) {
			now := running(t, c.before, c.by)
			if c.after == nil {
				c.after = c.before
			}
			r, err := deployed(t, c.after, nil)
			if err != nil {
				t.Fatal(err)
			}
			err = (&Plan{objects: r.Objects}).checkMeaning(t.Context(), now)
			if (err == nil) != (c.want == "") || err != nil && (!strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "hush")) {
				t.Errorf("%v, want %q, and no value of a variable", err, c.want)
			}
			p := &Plan{objects: r.Objects, settings: Settings{NewMeaning: true}}
			if err := p.checkMeaning(t.Context(), now); err != nil || (len(p.Warnings) == 0) != (c.want == "") {
				t.Errorf("with the new meaning: %v, and the warnings %q", err, p.Warnings)
			}
		})
	}
}

// running returns a cluster with the services that a version makes of some files.
func running(t *testing.T, of files, by int) cluster {
	t.Helper()
	r, err := deployed(t, of, nil)
	if err != nil {
		t.Fatal(err)
	}
	objects, now := r.Objects, cluster{services: map[string]*shoalv1.Service{}}
	if by == byFormer {
		objects = r.file.formerObjects(t.Context(), r.Stack)
	}
	for _, v := range objects.Services {
		s, _, err := docker.ToServiceSpec(v.Spec)
		if err != nil {
			t.Fatal(err)
		}
		if s.Docker = docker.Posted(v.Spec); by == byPresent {
			s.Docker = marked(s.Docker)
		}
		now.services[s.Name] = &shoalv1.Service{Spec: api.ServiceSpec(s)}
	}
	return now
}

// TestFactsOfLongLists: the work of a list is linear, which its allocated bytes show.
func TestFactsOfLongLists(t *testing.T) {
	list := make([]any, 20_000)
	for i := range list {
		list[i] = "word"
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	facts{}.addList("task.command", list)
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 100<<20 {
		t.Errorf("%d words took %d MiB", len(list), used>>20)
	}
}
