package stack

import (
	"reflect"
	"strings"
	"testing"
)

func TestDependsOn(t *testing.T) {
	for _, c := range []struct {
		name, web, db    string
		want             []Dependency
		warning, failure string
	}{
		{name: "list", web: "[db]", db: "[]", want: []Dependency{{"shop_db", ConditionStarted, false}}},
		{name: "condition", web: "{db: {condition: service_healthy}}", db: "[]",
			want: []Dependency{{"shop_db", ConditionHealthy, false}}},
		{name: "optional", web: "{db: {condition: service_completed_successfully, required: false}}", db: "[]",
			want: []Dependency{{"shop_db", ConditionCompleted, true}}},
		{name: "unknown in a list", web: "[cache, db]", db: "[]", want: []Dependency{{"shop_db", ConditionStarted, false}},
			warning: "stdin:2: service web: depends_on cache is ignored: the stack has no service cache"},
		{name: "cycle of lists", web: "[db]", db: "[web]", warning: "stdin:2: service web: depends_on db is ignored"},
		{name: "unknown service", web: "{cache: {condition: service_healthy}}", db: "[]", failure: "stdin:2: "},
		{name: "unknown condition", web: "{db: {condition: service_happy}}", db: "[]", failure: "stdin:2: "},
		{name: "cycle", web: "{db: {condition: service_healthy}}", db: "{web: {condition: service_healthy}}",
			failure: "db -> web -> db"},
	} {
		t.Run(c.name, func(t *testing.T) {
			text := "services:\n  web: {image: a, depends_on: " + c.web + "}\n  db: {image: b, depends_on: " + c.db + "}\n"
			var o *Objects
			f, err := Load(t.Context(), Options{Files: []string{"-"}, Stdin: strings.NewReader(text)})
			if err == nil {
				o, err = f.Objects("shop")
			}
			if c.failure != "" || err != nil {
				if c.failure == "" || err == nil || !strings.Contains(err.Error(), c.failure) {
					t.Fatalf("%v, want %q", err, c.failure)
				}
				return
			}
			if got := o.DependsOn["shop_web"]; !reflect.DeepEqual(got, c.want) {
				t.Errorf("%v, want %v", got, c.want)
			}
			got := strings.Join(f.Warnings, "\n")
			if !strings.Contains(got, c.warning) || c.warning == "" && got != "" || len(f.Notes) > 0 {
				t.Errorf("warnings %q and %v, want %q", got, f.Notes, c.warning)
			}
		})
	}
}
