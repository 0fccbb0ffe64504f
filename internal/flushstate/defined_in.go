package flushstate

// Where a worker's mappings are defined. Workers report these values, so they must not change.
const (
	DefinedInFile = "file" // a config file of the lockkeeper command
	DefinedInGo   = "go"   // the code of a Go program
)
