package stack

import (
	"strings"
	"testing"
)

// TestMisreadValues checks that a value gets a warning if YAML reads it as something else than its author meant.
func TestMisreadValues(t *testing.T) {
	const config = "configs: {c: {file: shop.yml}}\n"
	for keys, want := range map[string]string{
		`environment: {PIN: 0123}`:                                  "shop.yml:2: YAML reads the value of PIN as a number",
		`environment: {RELEASE: 24.10}`:                             "RELEASE as a number",
		`environment: {KEY: 123456789012345678901234}`:              "KEY as a number",
		`environment: {DEBUG: True}`:                                "DEBUG as a boolean",
		`labels: {version: 1.10}`:                                   "version as a number",
		`deploy: {labels: {commit: 12e3}}`:                          "commit as a number",
		`environment: {A: "0123", B: 80, C: 1.5, D: true, E: ~}`:    "",
		`environment: [A=0123], x-mine: {a: 0123}`:                  "",
		`volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1777}}]`: "mode 1777 is a decimal number, and gives the permissions 03361: write 01777",
		`configs: [{source: c, mode: 440}]`:                         "gives the permissions 0670: write 0440",
		`configs: [{source: c, mode: "${MODE}"}]`:                   "write 0440",
		`configs: [{source: c, mode: 0440}]`:                        "",
		`configs: [{source: c, mode: 0674}]`:                        "",
		`configs: [{source: c, mode: 288}]`:                         "", // 0440, as 'docker compose config' prints it
		`configs: [{source: c, mode: 420}]`:                         "",
		`configs: [{source: c, mode: 504}]`:                         "",
	} {
		r, err := deployed(t, files{"shop.yml": web(keys) + config}, map[string]string{"MODE": "0440"})
		if err != nil || !strings.Contains(r.warnings, want) || want == "" && r.warnings != "" {
			t.Errorf("%s: warnings %q, error %v, want %q", keys, r.warnings, err, want)
		}
	}
}
