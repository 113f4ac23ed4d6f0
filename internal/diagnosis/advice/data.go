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
	GiveUpMember     = define("give-up-member", "volume rm --give-up --node %s %s")
	StartEmpty       = define("start-empty", "svc update --on-missing-volume empty %s")
)

// For a volume with several copies.
var (
	RemoveUnusedCopy = define("remove-unused-copy", "volume rm --node %s %s")
	RemoveLeftCopy   = define("remove-left-copy", "volume rm --node %s %s")
	RemoveNewCopy    = define("remove-new-copy", "volume rm --force --node %s %s")
	RemoveTargetCopy = define("remove-target-copy", "volume rm --node %s %s")
	RemoveForOptions = define("remove-for-options", "volume rm --node %s %s")
	KeepSecondCopy   = define("keep-second-copy", "svc update --on-missing-volume wait %s")
	WaitForData      = define("wait-for-data", "svc update --on-missing-volume wait %s")
)

// For drains, moves, imports and removals.
var (
	LeaveWithoutData = define("leave-without-data", "svc update --on-missing-volume empty %s")
	MoveLeftBehind   = define("move-left-behind", "volume move --from %s %s NODE")
	MoveMember       = define("move-member", "volume move %s %s")
	EndDrain         = define("end-drain", "node update --availability active %s")
	StopUsers        = define("stop-users", "svc scale %s")
	RemoveNeeded     = define("remove-needed", "volume rm --force --node %s %s")
)

// For a service that an earlier version has created.
var (
	AdoptRules = define("adopt-rules", "upgrade adopt %s")
	KeepRules  = define("keep-rules", "upgrade keep %s")
)
