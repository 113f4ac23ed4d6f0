package state

// migrations bring the state of an older cluster to the rules of version 1.2, in this order. A step gives running objects
// the ordinary settings that keep them running. It moves no data and stops no task.
var migrations = []func(*State){
	isolateMesh,
	dropImpliedOrders,
	migrateVolumes,
	keepIdleVolumes,
	keepGuests,
	markOpenRoutes,
	waiveLostTasks,
	migrateCauses,
	markOwnEncryption,
	encryptPublicCluster,
	migrateDeploys,
}
