package child

// Environment variables that describe the child's lock.
const (
	EnvName  = "LOCKKEEPER_NAME"
	EnvFence = "LOCKKEEPER_FENCE"
	EnvOwner = "LOCKKEEPER_OWNER"

	// EnvSlot holds the semaphore slot. Without a semaphore it is left unchanged, so the command still sees the slot of
	// an enclosing run.
	EnvSlot  = "LOCKKEEPER_SLOT"
	EnvAbove = "LOCKKEEPER_OWNERS_ABOVE" // the owner tokens of enclosing lockkeeper commands
)
