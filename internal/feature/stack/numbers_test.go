package stack

import (
	"fmt"
	"strings"
	"testing"
)

// TestValuesAsWritten checks that a value arrives as its author meant it, also if YAML reads it as something else.
func TestValuesAsWritten(t *testing.T) {
	const config = "configs: {c: {file: compose.yaml}}\n"
	mode := func(r result) any { return fmt.Sprintf("%04o", r.web.Task.Configs[0].Mode) }
	for _, c := range []struct {
		keys          string
		get           func(result) any
		want, warning string
	}{
		{`environment: {PIN: 0123, RELEASE: 24.10, HEX: 0x1F}`, env, "[HEX=0x1F PIN=0123 RELEASE=24.10]", ""},
		{`environment: {KEY: 123456789012345678901234, DAY: 2020-01-02}`, env, "[DAY=2020-01-02 KEY=123456789012345678901234]", ""},
		{`environment: {A: "0123", B: 80, C: 1.5, D: true}`, env, "[A=0123 B=80 C=1.5 D=true]", ""},
		{`environment: {DEBUG: True}`, env, "[DEBUG=true]", "compose.yaml:2: YAML reads the value of DEBUG as a boolean"},
		{`labels: {version: 1.10}`, func(r result) any { return r.web.Task.Labels["version"] }, "1.10", ""},
		{`deploy: {labels: {commit: 12e3}}`, func(r result) any { return r.web.Labels["commit"] }, "12e3", ""},
		{
			`volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1777}}]`,
			func(r result) any { return fmt.Sprintf("%o", r.web.Task.Mounts[0].Mode) }, "1777", "",
		},
		{`configs: [{source: c, mode: 440}]`, mode, "0440", ""},
		{`configs: [{source: c, mode: "${MODE}"}]`, mode, "0440", ""},
		{`configs: [{source: c, mode: 0674}]`, mode, "0674", ""},
		{`configs: [{source: c, mode: 288}]`, mode, "0440", ""}, // as 'docker stack config' prints it
		{`configs: [{source: c, mode: 420}]`, mode, "0644", ""},
		{`configs: [{source: c, mode: 504}]`, mode, "0770", ""},
	} {
		eachReading(t, c.keys, files{"compose.yaml": web("restart: always, "+c.keys) + config}, files{"MODE": "0440"},
			func(t *testing.T, r result, err error) {
				if err != nil {
					t.Fatal(err)
				}
				if got := fmt.Sprint(c.get(r)); got != c.want {
					t.Errorf("%s, want %s", got, c.want)
				}
				if !strings.Contains(r.warnings, c.warning) || c.warning == "" && r.warnings != "" {
					t.Errorf("warnings %q, want %q", r.warnings, c.warning)
				}
			})
	}
}
