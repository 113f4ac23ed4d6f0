package rights

import (
	"slices"
	"strings"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// loadedImages has whole names by digest.
type loadedImages map[string][]string

func (l loadedImages) HeldNames(digest string) []string { return l[digest] }

func (l loadedImages) HeldLoaded(name string) bool {
	for _, names := range l {
		if slices.Contains(names, name) {
			return true
		}
	}
	return false
}

func TestImagesOfOthers(t *testing.T) {
	digest := func(c string) string { return "sha256:" + strings.Repeat(c, 64) }
	withLogin := func(name string) string { return container(`registry_auth: "e30=" image: "` + name + `"`) }
	held := loadedImages{
		digest("b"): {"docker.io/blog/idle:1", "docker.io/shop/fetched@" + digest("b")},
		digest("c"): {"docker.io/blog/base:1", "docker.io/shop/base:1"},
		digest("d"): {"docker.io/library/billing:1"},
	}
	w := newWorld(t, nil, "image=blog/shared").team("blog").network("redis_net").network("billing_net").
		service("blog_web", image("blog/web:1@"+digest("a"))).
		service("blog_api", withLogin("registry.test/acme/api:1")).
		service("blog_db", withLogin("postgres:17")).
		service("blog_mail", withLogin("registry.test/acme/mail:1")).service("shop_mail", image("registry.test/acme/mail:1"))
	for name, want := range map[string]string{
		"nginx":                        "",
		"shop/web:1":                   "",
		"blog/shared:1@" + digest("e"): "",
		"blog/web:2":                   "belongs to stack blog",
		"registry.test/blog/web":       "belongs to stack blog",
		"blog-web":                     "belongs to stack blog",
		"shop/x@" + digest("a"):        "image blog/web,",
		"shop/fetched@" + digest("b"):  "image blog/idle,",
		"shop/base@" + digest("c"):     "", // both have that image
		"registry.test/acme/api:2":     "service blog_api pulls with its login",
		"registry.test/acme/mail:2":    "", // its own service runs that already
		"postgres:17":                  "",
		"redis:8":                      "", // an admin has named a stack after it
		"billing:1":                    "belongs to stack billing",
		"billing:2@" + digest("d"):     "belongs to stack billing",
	} {
		s := w.scope().Knowing(held)
		for _, err := range []error{
			s.Check(&shoalv1.CreateServiceRequest{Spec: w.specOf("shop_new", image(name))}),
			s.CheckOnNode(&shoalv1.ImageTagRequest{Image: name, Name: "shop/copy"}),
		} {
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", name, err, want)
			}
		}
	}
}
