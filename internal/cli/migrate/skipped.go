package migrate

import (
	"cmp"
	"slices"

	"fairlead.dev/fairlead/internal/cli/output"
)

// maxListedInputs limits the unimportant inputs that the text lists for each reason.
const maxListedInputs = 3

// Skipped lists the inputs that were not checked, or only in part, for one reason.
type Skipped struct {
	Reason string         `json:"reason"`
	Remedy string         `json:"remedy"`
	Count  int            `json:"count"`
	Inputs []SkippedInput `json:"inputs"`
}

// SkippedInput is a directory, a file, or a part of a file.
type SkippedInput struct {
	Path   string `json:"path"`
	Detail string `json:"detail,omitempty"`
	// Important is true if the input may hold or change an Ingress, a route or a controller.
	Important bool `json:"important"`
}

type skipReason struct{ name, remedy string }

// pipeToCheck ends a command that prints manifests.
const pipeToCheck = " | kubectl fairlead migrate check -f -"

var (
	skipUnreadable = skipReason{"unreadable", "pass each file or directory with its own --filename, in UTF-8"}
	skipEmpty      = skipReason{"empty", "check that the command before the pipe succeeds and prints manifests"}
	skipInvalid    = skipReason{"invalid", "correct the documents that are manifests"}
	skipEncrypted  = skipReason{"encrypted", "pass the output of sops decrypt, or run git-crypt unlock"}
	skipDuplicate  = skipReason{"duplicate", "check one cluster or overlay at a time"}
	skipNamespace  = skipReason{"namespace", "check the cluster, or add metadata.namespace to the output of each release"}
	skipRemovedAPI = skipReason{"removed-api", "convert them with kubectl convert"}

	skipKustomize = skipReason{"kustomize", "run: kubectl kustomize DIRECTORY" + pipeToCheck}
	skipChart     = skipReason{"chart", "run: helm template RELEASE CHART -n NAMESPACE -f VALUES" + pipeToCheck}
	skipTemplate  = skipReason{"template", "render them with their tool, such as: helm template RELEASE CHART" + pipeToCheck}
	skipRelease   = skipReason{"release", "check the cluster, or run: helm get manifest RELEASE -n NAMESPACE" + pipeToCheck}
	skipFlux      = skipReason{"flux", "check the cluster, or run: flux build kustomization NAME --path DIRECTORY" + pipeToCheck}
	skipArgoCD    = skipReason{"argo-cd", "check the cluster, or run for each Application: argocd app manifests NAME" + pipeToCheck}
	skipVariable  = skipReason{"variable", "check the cluster, or export the variables and run: flux envsubst --strict <FILE" + pipeToCheck}
)

// groupSkipped arranges the input that could not be checked for the report: one group for each reason, sorted by
// name, with the important inputs first.
func groupSkipped(byReason map[skipReason][]SkippedInput) []Skipped {
	var groups []Skipped
	for reason, all := range byReason {
		slices.SortFunc(all, func(a, b SkippedInput) int {
			return cmp.Or(cmp.Compare(a.Path, b.Path), cmp.Compare(a.Detail, b.Detail))
		})

		var important, others []SkippedInput
		for _, input := range slices.Compact(all) {
			if input.Important {
				important = append(important, input)
			} else {
				others = append(others, input)
			}
		}
		inputs := slices.Concat(important, others)
		groups = append(groups, Skipped{Reason: reason.name, Remedy: reason.remedy, Count: len(inputs), Inputs: inputs})
	}
	slices.SortFunc(groups, func(a, b Skipped) int { return cmp.Compare(a.Reason, b.Reason) })
	return groups
}

// writeSkipped prints the input that could not be checked, with the remedy for each reason. It marks important inputs
// with "!", and truncates the list of the others.
func writeSkipped(p *output.Printer, groups []Skipped) {
	for _, group := range groups {
		p.Line("Skipped (%s): %d; %s", group.Reason, group.Count, group.Remedy)
		for i, input := range group.Inputs {
			mark := " "
			if input.Important {
				mark = "!"
			} else if i >= maxListedInputs {
				p.Line("    and %d more, which --output json lists", group.Count-i)
				break
			}
			p.Line("  %s %s  %s", mark, input.Path, input.Detail)
		}
		p.Line("")
	}
}

// countSkipped counts the inputs that "migrate check" did not evaluate, such as unrendered Helm charts. An
// important one may hold or change an Ingress, a route or a controller, so it makes the check fail as
// incomplete.
func countSkipped(groups []Skipped) (total, important int) {
	for _, group := range groups {
		total += group.Count
		for _, input := range group.Inputs {
			if input.Important {
				important++
			}
		}
	}
	return total, important
}

// writeSkippedSummary prints how many inputs "migrate check" did not evaluate, such as unrendered Helm charts,
// and warns if they may hide something that blocks the migration.
func writeSkippedSummary(p *output.Printer, groups []Skipped) {
	total, important := countSkipped(groups)
	if total > 0 {
		p.Line("Skipped: %d", total)
	}
	if important > 0 {
		p.Line("Warning: The check is incomplete. Ingresses, routes or controller settings may be in %d of the skipped inputs, "+
			"marked with \"!\".", important)
	}
}
