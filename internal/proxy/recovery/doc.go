// Package recovery keeps traffic flowing when the hub loses data.
//
// The Verifier detects a restored or replaced hub. The Store holds the objects that the configuration
// is built from. After such a change it freezes them, and then resynchronizes them in the order that
// Phase describes.
package recovery
