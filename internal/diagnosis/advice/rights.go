package advice

// For what a worker may do.
var OpenNetwork = define("open-network", "net update --attachable %s")
