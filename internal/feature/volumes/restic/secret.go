package restic

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

// A secret is a repository's password, or lines of NAME=VALUE with RESTIC_PASSWORD and the login of its storage. Whoever
// may change the secret mustn't get more than that, so no variable can name a program or a file of the node.
var (
	setsPassword = regexp.MustCompile(`(?m)^\s*(export\s+)?(RESTIC_PASSWORD|AWS_\w+|B2_\w+)=`)
	allowed      = strings.Fields(`RESTIC_PASSWORD RESTIC_REST_USERNAME RESTIC_REST_PASSWORD RESTIC_COMPRESSION RESTIC_PACK_SIZE
		AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_SESSION_TOKEN AWS_DEFAULT_REGION AWS_REGION B2_ACCOUNT_ID B2_ACCOUNT_KEY
		AZURE_ACCOUNT_NAME AZURE_ACCOUNT_KEY AZURE_ACCOUNT_SAS GOOGLE_PROJECT_ID GOOGLE_ACCESS_TOKEN
		OS_AUTH_URL OS_REGION_NAME OS_USERNAME OS_PASSWORD OS_TENANT_ID OS_TENANT_NAME OS_USER_DOMAIN_NAME OS_PROJECT_NAME
		OS_PROJECT_DOMAIN_NAME OS_APPLICATION_CREDENTIAL_ID OS_APPLICATION_CREDENTIAL_SECRET`)
	// inherited are the agent's variables that restic gets.
	inherited = strings.Fields(`PATH HOME TMPDIR HTTP_PROXY HTTPS_PROXY NO_PROXY http_proxy https_proxy no_proxy
		SSL_CERT_FILE SSL_CERT_DIR RESTIC_CACERT GOOGLE_APPLICATION_CREDENTIALS`)
)

// variables returns those that a secret sets.
func variables(secret []byte) (map[string]string, error) {
	text, out := textfile.Decode(secret), map[string]string{}
	if !setsPassword.MatchString(text) {
		text = "RESTIC_PASSWORD='" + strings.TrimSpace(text) + "'" // as restic reads a file
		if strings.ContainsAny(text, "\n\x00") {
			return nil, errors.New("its secret has several lines, and none begins with RESTIC_PASSWORD=")
		}
	}
	number := 0
	for line := range strings.Lines(text) {
		number++
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, _ := strings.Cut(strings.TrimSpace(strings.TrimPrefix(line, "export ")), "=")
		if !slices.Contains(allowed, name) || strings.Contains(value, "\x00") {
			return nil, fmt.Errorf("line %d of its secret is no password or login for restic: write lines like RESTIC_PASSWORD=… "+
				"and AWS_ACCESS_KEY_ID=…", number)
		}
		if last := len(value) - 1; last > 0 && value[0] == value[last] && strings.ContainsAny(value[:1], `'"`) {
			value = value[1:last]
		}
		out[name] = value
	}
	if out["RESTIC_PASSWORD"] == "" {
		return nil, errors.New("its secret has no password: add a line RESTIC_PASSWORD=…")
	}
	return out, nil
}

func environment(address string, secret []byte) (env []string, err error) {
	all, err := variables(secret)
	if err != nil {
		return nil, err
	}
	// restic before 0.16 takes the login of its own server only in the address.
	if server, ok := strings.CutPrefix(address, "rest:"); ok && all["RESTIC_REST_USERNAME"] != "" {
		if u, err := url.Parse(server); err == nil {
			u.User = url.UserPassword(all["RESTIC_REST_USERNAME"], all["RESTIC_REST_PASSWORD"])
			address = "rest:" + u.String()
		}
	}
	all["RESTIC_REPOSITORY"], all["HOME"] = address, "/root" // systemd sets no home, and ssh and rclone need one
	for _, name := range inherited {
		if value, ok := os.LookupEnv(name); ok {
			all[name] = value
		}
	}
	for name, value := range all {
		env = append(env, name+"="+value)
	}
	return env, nil
}
