package cleanup

// The types in this file define the -o json and -o yaml output. Scripts depend on them, so do not
// rename or remove fields or change their meaning.

// Result is the output of `fairlead manager cleanup`, which removes Fairlead's annotations and
// labels from Machines and Nodes.
type Result struct {
	State State `json:"state"`
	// Machines lists the Machines and Nodes that had Fairlead metadata. Nodes have no namespace.
	Machines []Line `json:"machines"`
	// Message summarizes the result.
	Message string `json:"message,omitempty"`
	Fix     string `json:"fix,omitempty"`
}

// State is the outcome of a cleanup, overall or for one object.
type State string

const (
	// Planned is the result of a dry run.
	Planned State = "Planned"
	// Rejected means that nothing was changed because a manager or agent is running.
	Rejected State = "Rejected"
	// Incomplete means that some of Fairlead's annotations or labels remain.
	Incomplete State = "Incomplete"
	// Done means that all of Fairlead's annotations and labels were removed.
	Done State = "Done"
)

// Line is the cleanup result for one Machine or Node.
type Line struct {
	Namespace string `json:"namespace"`
	Name      string `json:"name"`
	// Deleting is true if the object has a deletion timestamp.
	Deleting bool  `json:"deleting"`
	State    State `json:"state"`
	// RemovedKeys lists the annotation and label keys to remove. Label keys have the prefix "label ".
	RemovedKeys []string `json:"removedKeys"`
	Message     string   `json:"message,omitempty"`
}
