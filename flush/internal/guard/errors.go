package guard

import (
	"errors"
	"fmt"
)

// The reasons why a guard stops a job from writing. Package flush re-exports and documents the exported ones.
var (
	ErrPaused        = errors.New("flush: the job is paused")
	ErrEmptied       = fmt.Errorf("%w, because Redis has lost its data", ErrPaused)
	ErrRestored      = fmt.Errorf("%w, because Redis or the database has reverted to an earlier state", ErrPaused)
	ErrOtherDatabase = errors.New("flush: this is another database than the one that the job was flushed into")

	errLoading    = fmt.Errorf("%w, because a load into Redis is in progress", ErrPaused)
	errRolledBack = fmt.Errorf("%w since an earlier time", ErrEmptied)
)
