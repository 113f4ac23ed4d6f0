package advice

// For a replica that waits for its data.
var (
	ActivateDataNode = define("activate-data-node", "node update --availability active %s")
	MoveData         = define("move-data", "volume move %s NODE")
	MoveTogether     = define("move-together", "volume move %s %s")
	ImportLost       = define("import-lost", "volume import --node %s %s")
	ImportRemoved    = define("import-removed", "volume import --node %s %s")
	RemoveForBackup  = define("remove-for-backup", "node rm %s")
	RemoveLost       = define("remove-lost", "volume rm --node %s %s")
	GiveUpData       = define("give-up-data", "volume rm --give-up --node %s %s")
	Failover         = define("failover", "volume failover %s")
	EndStandby       = define("end-standby", "volume update --standby off %s")
	SlowStandby      = define("slow-standby", "volume update --standby AGE %s")
	RunBackup        = define("run-backup", "backup run %s")
	AllowOwnCopy     = define("allow-own-copy", "svc update --on-missing-volume empty %s")
)

// For a volume with several copies.
var (
	CreateOwnCopy    = define("create-own-copy", "volume create --node %s %s")
	CreateSuccessor  = define("create-successor", "volume create --node %s %s")
	RemoveUnusedCopy = define("remove-unused-copy", "volume rm --node %s %s")
	RemoveLeftCopy   = define("remove-left-copy", "volume rm --node %s %s")
	RemoveNewCopy    = define("remove-new-copy", "volume rm --force --node %s %s")
	RemoveTargetCopy = define("remove-target-copy", "volume rm --node %s %s")
	RemoveForOptions = define("remove-for-options", "volume rm --node %s %s")
)

// For drains, moves, imports and removals.
var (
	MoveLeftBehind = define("move-left-behind", "volume move --from %s %s NODE")
	MoveMember     = define("move-member", "volume move %s %s")
	DrainNode      = define("drain-node", "node update --availability drain %s")
	EndDrain       = define("end-drain", "node update --availability active %s")
	StopUsers      = define("stop-users", "svc scale %s")
	RemoveNeeded   = define("remove-needed", "volume rm --force --node %s %s")
)
