package spec

// Values of Service.Rules. A service from before feature level 14 has no budget for planned steps, its readers don't
// follow the data, and its replicas don't wait for files that their node has lost.
const (
	RulesCurrent = ""
	RulesEarlier = "earlier" // and no user has chosen yet
	RulesKept    = "kept"    // a user has chosen the earlier ones
)

// HasEarlierRules reports whether the service keeps the rules from before feature level 14.
func (s *Service) HasEarlierRules() bool { return s.Rules != RulesCurrent }
