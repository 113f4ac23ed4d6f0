package peer

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"net/netip"
	"strings"

	"github.com/shoalnet/shoal/internal/base/textfile"
)

const invitationPrefix = "SHOAL-USER-"

// Invitation lets one machine become a user's. It is a token with the addresses of the managers.
type Invitation struct {
	Token
	Managers []string // ADDRESS:PORT
}

// String is the invitation as users paste it.
func (i Invitation) String() string {
	body := i.Digest + "-" + i.Secret + "-" + text.EncodeToString([]byte(strings.Join(i.Managers, ",")))
	return invitationPrefix + body + "-" + checksum(body)
}

func checksum(body string) string {
	sum := sha256.Sum256([]byte(body))
	return text.EncodeToString(sum[:5])
}

// ParseInvitation reads an invitation, also one that a mail has wrapped or changed the case of.
func ParseInvitation(s string) (Invitation, error) {
	s = strings.ToLower(strings.Join(strings.Fields(textfile.Decode([]byte(s))), ""))
	if strings.HasPrefix(s, strings.ToLower(tokenPrefix)) {
		return Invitation{}, errors.New("this is a join token for a node: 'shoal user create' prints an invitation")
	}
	rest, ok := strings.CutPrefix(s, strings.ToLower(invitationPrefix))
	if !ok {
		return Invitation{}, fmt.Errorf("this is no invitation: use the one that 'shoal user create' prints, "+
			"which begins with %s, or ssh://HOST", invitationPrefix)
	}
	damaged := errors.New("the invitation is cut or changed: copy all of it")
	parts := strings.Split(rest, "-")
	if len(parts) != 4 || checksum(strings.Join(parts[:3], "-")) != parts[3] {
		return Invitation{}, damaged
	}
	managers, err := text.DecodeString(parts[2])
	if err != nil || !decodes(parts[0], sha256.Size) || !decodes(parts[1], secretLen) {
		return Invitation{}, damaged
	}
	i := Invitation{Token{parts[0], parts[1]}, strings.Split(string(managers), ",")}
	for _, addr := range i.Managers {
		if _, err := netip.ParseAddrPort(addr); err != nil {
			return Invitation{}, damaged
		}
	}
	return i, nil
}
