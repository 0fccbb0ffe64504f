package sqlerr

import "errors"

// ErrReadsClock marks valid statements that the flush rejects because reading the clock changes their time zone. Its
// text is a sentence fragment, which the wrapping error completes.
var ErrReadsClock = errors.New("the sql also reads the clock")
