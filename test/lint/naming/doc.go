// Package naming checks the naming conventions in CONTRIBUTING.md. It reads source files, because the
// programs are in several modules.
package naming
