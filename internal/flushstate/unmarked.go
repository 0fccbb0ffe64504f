package flushstate

import "fmt"

const (
	unmarkedProblem     = "Redis keys match this mapping, but the application has never marked one as dirty"
	unmarkedConsequence = "their changes aren't flushed"
	unmarkedRemedy      = "unless it will mark them, add follow: true or scan: {every: 1m} to the mapping"
)

// UnmarkedAdvice is what the log and the status say about a mapping that seems to lack change detection.
const UnmarkedAdvice = unmarkedProblem + ", so " + unmarkedConsequence + ": " + unmarkedRemedy

// UnmarkedFinding returns UnmarkedAdvice as a Finding.
func UnmarkedFinding() Finding {
	return Finding{
		Code:        CodeUnmarked,
		IsWarning:   true,
		Problem:     unmarkedProblem,
		Consequence: unmarkedConsequence,
		Remedy:      unmarkedRemedy,
	}
}

// OmittedFinding describes a mapping that has Redis keys, although its changed set lists only those of other mappings.
func OmittedFinding(set string) Finding {
	return Finding{
		Code:        CodeChangedSet,
		Problem:     fmt.Sprintf("the set %q has listed the keys of other mappings, but none of this one", set),
		Consequence: "its changes aren't flushed",
		Remedy:      "unless the mapping is just idle, add IDs to the set instead of key names, or add its key names too",
	}
}
