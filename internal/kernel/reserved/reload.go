package reserved

// These follow the instance's name in the host's tables that outlast 'nft flush ruleset'. They end with the agent.
const (
	TableReload        = "-reload"
	TableReloadSecrecy = "-reload-secrecy"
)

// KeepNAT comes after all of Shoal's chains that translate sources.
var KeepNAT = Hook{Host, TableReload, "keep-nat", NAT, Postrouting, 101,
	"after `nft flush ruleset`: keeps open connections translated, and delays tasks' new ones until the other tables are back"}

// KeepSecrecy comes after OnlyIn, which counts the drops.
var KeepSecrecy = Hook{Host, TableReloadSecrecy, "input", Filter, Input, 1,
	"after `nft flush ruleset`: accepts packets of encrypted networks only from WireGuard"}
