// Package policy decides who may connect to whom on a network: the rules of services
// (spec.ServiceSpec.AllowFrom and AllowTo) and the policies of networks.
//
// # Identity
//
// Rules are about services, never about addresses. Each service has a set of the addresses that
// its tasks have now, and rules name these sets. So a new task costs an element in a few sets,
// whatever the number of rules. An address in no set has no rights.
//
// A packet is checked on the sender's node and on the receiver's. Each node knows its own tasks
// from the managers, and those of others from gossip. So if another node hasn't heard yet that
// an address belongs to another service, the task's own node still applies the right rules.
// The agent starts a program only when this is applied for its task.
//
// # What a packet needs
//
// A packet passes if its sender may connect to its receiver: by AllowTo of the one, and by
// AllowFrom of the other. Otherwise it passes only as an answer to a connection that was
// allowed. Connection tracking tells that. So a connection that is no longer allowed ends with
// the next packet of its client. The fast path keeps to that: see fastpath.RuleFollower.
//
// Networks on which everything is allowed have no table, and cost nothing: see spec.View.Policed.
package policy
