package schedulerules

import "time"

// MinEvery is the shortest time between two ticks of a job.
const MinEvery = 100 * time.Millisecond
