// Package skew lets a process handle API objects that a newer version of Fairlead has written.
//
// Decoding drops the fields that a Go type lacks. Find records them in an annotation of the decoded copy, from
// which three rules follow:
//
//   - A reader refuses the traffic that depends on an unknown spec field, which may restrict access.
//   - The newer version can exempt a field with a struct tag. Declare publishes these tags on the object.
//   - A writer rewrites its own objects if they have unknown fields, so that they converge after a rollback.
//
// The tag oldProxy applies to older proxies and managers, and oldAgent to the agent's copy of a Tenant. A tag
// applies to readers that lack its own field, not to those that lack only a field below it. It has one of these values:
//
//	ignore=VALUE  Ignore the field if it has this value, which writers set without being asked.
//	ignore        Ignore the field, because it does not concern this reader or only refines a default.
//	warn          Serve the traffic without the field, and report that. Never use it for a restriction.
//
// A tag can be removed once all supported readers know its field.
package skew
