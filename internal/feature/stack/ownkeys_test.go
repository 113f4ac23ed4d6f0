package stack

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/base/ownnames"
	"github.com/shoalnet/shoal/spec"
)

// TestOwnKeysElsewhere puts each of Shoal's keys, also misspelled, at each level of a file.
func TestOwnKeysElsewhere(t *testing.T) {
	levels := map[string]string{
		"top":      "services: {web: {image: a}}\n@",
		"services": "services:\n  @\n  web: {image: a}",
		"service":  web("@"),
		"deploy":   web("deploy: {@}"),
		"x-shoal":  web("deploy: {x-shoal: {@}}"),
		"update":   web("deploy: {update_config: {@}}"),
		"health":   web("healthcheck: {@}"),
		"port":     web("ports: [{target: 80, @}]"),
		"attached": web("networks: {default: {@}}"),
		"network":  "services: {web: {image: a}}\nnetworks: {default: {@}}",
		"volume":   "services: {web: {image: a}}\nvolumes: {data: {@}}",
		"anchor":   "services: {db: {image: a}}\nx-a: &a {@}\nnetworks: {default: {<<: *a}}",
	}
	for key, home := range map[string]string{
		"x-allow-from: [none]": "service", "x-allow-to: [none]": "service", "x-routes: ['a.test:80']": "service",
		"x-shoal: {lb: hash}": "deploy", "x-allow_from: [none]": "", "x-Allow-To: [none]": "", "x-allowfrom: [none]": "",
		"X-allow-from: [none]": "", "allow-from: [none]": "", "x-allowed-from: [none]": "", "x-route: ['a.test:80']": "",
		"x-Routes: ['a.test:80']": "", "x-shaol: {lb: hash}": "", "x-shoal-egress: [a]": "", "x-shoal.allow-from: [none]": "",
		"x-allow-from: []": "", "x-allow-to: []": "",
	} {
		for level, text := range levels {
			for _, top := range []string{"", "\nname: shop"} {
				_, err := deployed(t, files{"shop.yml": strings.Replace(text, "@", key, 1) + top}, nil)
				if level == home && err != nil || level != home && (err == nil || !strings.HasPrefix(err.Error(), "shop.yml:")) {
					t.Errorf("%s at the level %s%s: %v", key, level, top, err)
				}
			}
		}
	}
}

func TestOwnKeysAndLabels(t *testing.T) {
	for name, c := range map[string]struct {
		files        files
		err, warning string
	}{
		"no rule":         {files{"shop.yml": web("x-allow-from: ")}, "shop.yml:2: x-allow-from has no effect: it has no rule", ""},
		"override":        {files{"shop.yml": web("x-allow-to: [a]"), "more.yml": "\n" + web("x-allow-to: []")}, "more.yml:3: ", ""},
		"reset":           {files{"shop.yml": web("x-allow-to: [a]"), "more.yml": web("x-allow-to: !reset []")}, "", ""},
		"included":        {files{"shop.yml": "include: [a.yml]", "a.yml": web("x-alow-to: [a]")}, "a.yml:2: x-alow-to", ""},
		"not extended":    {files{"shop.yml": web("extends: {file: a.yml, service: a}"), "a.yml": "services: {a: {user: a}, b: {x-route: a}}"}, "", ""},
		"next document":   {files{"shop.yml": web("") + "---\n" + web("x-alow-to: [a]")}, "shop.yml:5: x-alow-to", ""},
		"rule as label":   {files{"shop.yml": web("labels: [x-allow-from=a]")}, "shop.yml:2: label x-allow-from", ""},
		"option":          {files{"shop.yml": web("x-on-missing-volume: empty")}, "under deploy.x-shoal", ""},
		"perhaps option":  {files{"shop.yml": web("x-canary: true")}, "", "shop.yml:2: x-canary has no effect"},
		"policy":          {files{"shop.yml": web("") + "networks: {default: {driver_opts: {Policy: deny}}}"}, "shop.yml:3: Policy", ""},
		"policy as key":   {files{"shop.yml": web("") + "networks: {default: {x-policy: deny}}"}, "shop.yml:3: x-policy", ""},
		"encryption":      {files{"shop.yml": web("") + "networks: {default: {driver_opts: {encrypt: ''}}}"}, "write encrypted", ""},
		"routes of tasks": {files{"shop.yml": web("\n    labels: {net.shoal.routes: 'a.test:80'}")}, "shop.yml:3: label net.shoal.routes", ""},
		"near label":      {files{"shop.yml": web("deploy: {labels: ['net.shoal.route=a.test:80']}")}, "shop.yml:2: label net.shoal.route ", ""},
		"label_file":      {files{"shop.yml": web("label_file: l"), "l": "net.shoal.Api=read-only"}, "shop.yml:2: label", ""},
		"unknown label":   {files{"shop.yml": web("labels: [net.shoal.team=a]")}, "", "shop.yml:2: label net.shoal.team"},
		"anchors": {files{"shop.yml": "x-routes: &r ['a.test:80']\nx-shoal: {fast: &s {lb: hash}}\nx-base: &b {x-allow-from: [none]}\n" +
			web("<<: *b, x-routes: *r, deploy: {x-shoal: *s}")}, "", ""},
		"other people's": {files{"shop.yml": "x-logging: {x-route: a}\n" +
			web("x-router: a, x-roles: [a], x-allow-origin: a, x-podman: {x-shoal: a}, environment: {x-route: a, X_ROUTES: a}")}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := deployed(t, c.files, nil)
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("%v, want %q", err, c.err)
			}
			if !strings.Contains(r.warnings, c.warning) || c.warning == "" && r.warnings != "" {
				t.Errorf("warnings %q, want %q", r.warnings, c.warning)
			}
		})
	}
}

func TestEveryOptionIsKnownAsLabel(t *testing.T) {
	for _, o := range append(canaryOptions(&spec.CanaryRequest{}), shoalOptions(&spec.ServiceSpec{})...) {
		if !slices.Contains(ownnames.Options, o.name) {
			t.Errorf("add %s to ownnames.Options, so that a label or an x- key of that name is noticed", o.name)
		}
	}
}
