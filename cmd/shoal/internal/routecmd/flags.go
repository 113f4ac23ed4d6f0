package routecmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/internal/model/routeopt"
	"github.com/shoalnet/shoal/spec"
)

// frontFlags are the settings for proxies in front.
type frontFlags struct {
	all, add, rm []string
	protocol     bool
}

func (f *frontFlags) declare(set *pflag.FlagSet) {
	set.StringSliceVar(&f.all, "trusted-proxy", nil,
		"replace the addresses or subnets of the proxies in front, whose headers name the client; empty: none (repeatable)")
	set.StringSliceVar(&f.add, "trusted-proxy-add", nil, "add a trusted proxy (repeatable)")
	set.StringSliceVar(&f.rm, "trusted-proxy-rm", nil, "remove a trusted proxy (repeatable)")
	set.BoolVar(&f.protocol, "proxy-protocol", false,
		"let trusted proxies name the client by the PROXY protocol; --proxy-protocol=false stops that")
}

func (f *frontFlags) apply(set *pflag.FlagSet, p *spec.Proxy) error {
	if set.Changed("trusted-proxy") {
		p.Trusted = nil
	}
	for i, text := range slices.Concat(f.rm, f.all, f.add) {
		subnet, err := routeopt.ParseClients(strings.TrimSpace(text))
		switch at := slices.Index(p.Trusted, subnet); {
		case err != nil:
			return fmt.Errorf("trusted proxy %q: %w", text, err)
		case i < len(f.rm) && at < 0:
			return fmt.Errorf("%s is no trusted proxy: 'shoal route config' shows them", text)
		case i < len(f.rm):
			p.Trusted = slices.Delete(p.Trusted, at, at+1)
		case at < 0:
			p.Trusted = append(p.Trusted, subnet)
		}
	}
	if set.Changed("proxy-protocol") {
		p.ProxyProtocol = f.protocol
	}
	return nil
}

// challengeFlags are the settings for the CA's account and its challenges.
type challengeFlags struct{ given spec.Issuer }

type textFlag struct {
	name, help string
	field      *string
}

func challengeFields(i *spec.Issuer) []textFlag {
	return []textFlag{
		{"eab-kid", "key ID of an external account binding, for CAs that need one; empty: none", &i.EABKeyID},
		{"eab-secret", "secret with the MAC key of that binding", &i.EABSecret},
		{"dns-provider", "what sets the records of DNS challenges: rfc2136, cloudflare, command or none", &i.DNSProvider},
		{"dns-secret", "secret with the provider's credentials: a TSIG key, an API token, or the command's input", &i.DNSSecret},
		{"dns-server", "name server, HOST[:PORT], that takes the updates of rfc2136", &i.DNSServer},
		{"dns-resolver", "resolver, HOST[:PORT], to ask for aliases, zones and name servers (default: that of --dns-server, " +
			"and then the leader's)", &i.DNSResolver},
		{"challenge", "how the CA validates hosts that aren't wildcards: http on port 80, tls-alpn on port 443, or dns (default http)", &i.Challenge},
	}
}

func (f *challengeFlags) declare(set *pflag.FlagSet) {
	for _, flag := range challengeFields(&f.given) {
		set.StringVar(flag.field, flag.name, "", flag.help)
	}
	set.DurationVar(&f.given.DNSWait, "dns-wait", 0, "wait this long for a challenge's record, instead of asking the zone's name "+
		"servers for it; up to 1h")
}

func (f *challengeFlags) apply(set *pflag.FlagSet, i *spec.Issuer) {
	f.given.DNSProvider, f.given.Challenge = strings.ToLower(f.given.DNSProvider), strings.ToLower(f.given.Challenge)
	if f.given.DNSProvider == "none" {
		f.given.DNSProvider = ""
	}
	if f.given.Challenge == "http" {
		f.given.Challenge = ""
	}
	if set.Changed("dns-provider") && f.given.DNSProvider != i.DNSProvider {
		i.DNSSecret, i.DNSServer = "", "" // they were those of another provider
	}
	if set.Changed("dns-provider") && f.given.DNSProvider == "" {
		i.DNSResolver, i.DNSWait = "", 0
		if i.Challenge == spec.ChallengeDNS {
			i.Challenge = ""
		}
	}
	if set.Changed("dns-wait") {
		i.DNSWait = f.given.DNSWait
	}
	if set.Changed("eab-kid") && f.given.EABKeyID == "" {
		i.EABSecret = ""
	}
	given := challengeFields(&f.given)
	for n, flag := range challengeFields(i) {
		if set.Changed(flag.name) {
			*flag.field = strings.TrimSpace(*given[n].field)
		}
	}
}
