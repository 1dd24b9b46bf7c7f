// Package nl is a minimal netlink client for the data planes. It supports requests, dumps and
// atomic nfnetlink batches over a long-lived socket.
//
// Unlike existing libraries, it reports which message and attribute of a batch the kernel rejected.
// It also exposes raw attributes, which callers can send back without encoding them again.
package nl
