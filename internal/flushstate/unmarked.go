package flushstate

// UnmarkedAdvice is what the plan, the log and the status say about a mapping that seems to lack change detection.
const UnmarkedAdvice = "Redis keys match this mapping, but the application has never marked one as dirty, " +
	"so their changes aren't flushed: unless it will mark them, add follow: true or scan: {every: 1m} to the mapping"
