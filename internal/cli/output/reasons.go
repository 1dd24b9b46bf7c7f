package output

// Fix returns the suggested remedy for a condition reason, or "" if there is none.
func Fix(reason string) string { return reasonText(reason) }
