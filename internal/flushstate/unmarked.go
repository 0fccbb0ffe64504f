package flushstate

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
