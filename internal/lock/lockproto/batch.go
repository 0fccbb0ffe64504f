package lockproto

// A batch combines several Acquire or Release requests for mutexes, starting from their encoded arguments.
// lua/acquire_batch.lua and lua/release_batch.lua take the concatenated keys and return one reply per request.

// CanBatchAcquire reports whether an Acquire can be batched, which requires NotAfter to be set and Since to be unset.
func CanBatchAcquire(args []string) bool { return args[notAfterArg] != "0" && len(args) <= sinceArg }

// AcquiresFit reports whether two requests can share a batch, which has a single TTL, label and QueuePosition.
func AcquiresFit(a, b []string) bool {
	return a[ttlArg] == b[ttlArg] && a[labelArg] == b[labelArg] && positionOf(a) == positionOf(b)
}

// PackAcquires returns the arguments for Scripts.AcquireBatch. The earliest NotAfter applies to the whole batch.
func PackAcquires(requests [][]string) []string {
	first := requests[0]
	notAfter := first[notAfterArg]
	for _, r := range requests {
		notAfter = min(notAfter, r[notAfterArg]) // as text: microseconds have 16 digits until the year 2286
	}

	common := append(make([]string, 0, 4+len(requests)), first[ttlArg], first[labelArg], notAfter, positionOf(first))
	return appendOwners(common, requests)
}

// CanBatchRelease reports whether a Release can be batched, which requires that only Keys and Owner are set.
func CanBatchRelease(args []string) bool {
	return len(args) == minReleaseArgs && args[usedFenceArg] == ""
}

// PackReleases returns the arguments of Scripts.ReleaseBatch.
func PackReleases(requests [][]string) []string {
	return appendOwners(make([]string, 0, len(requests)), requests)
}

func positionOf(args []string) string {
	if len(args) <= positionArg {
		return ""
	}

	return args[positionArg]
}

func appendOwners(args []string, requests [][]string) []string {
	for _, r := range requests {
		args = append(args, r[ownerArg])
	}

	return args
}
