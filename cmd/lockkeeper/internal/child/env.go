package child

// Environment variables that describe the child's lock.
const (
	EnvName  = "LOCKKEEPER_NAME"
	EnvFence = "LOCKKEEPER_FENCE"
	EnvOwner = "LOCKKEEPER_OWNER"
	EnvAbove = "LOCKKEEPER_OWNERS_ABOVE" // the owner tokens of enclosing lockkeeper commands
)
