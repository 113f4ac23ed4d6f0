package reserved

// WireGuardUser is the user and the group of WireGuard's processes. It is of the same range as ProxyUser.
const WireGuardUser = 65523
