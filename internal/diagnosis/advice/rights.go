package advice

// OpenNetwork lets workers attach containers to a network.
var OpenNetwork = define("open-network", "net update --attachable %s")
