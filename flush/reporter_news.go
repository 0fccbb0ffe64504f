package flush

import (
	"reflect"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// news is the part of a report that readers act on. It leaves out the times that advance with every idle scan or
// pass, which can wait for the next periodic report. Any other field of Member counts, including future ones.
type news struct {
	member    Member // without LastPass, Scans and ScanDelays
	hasPassed bool
	scans     map[string]scanNews // by mapping, because each scan reorders Member.Scans
}

type scanNews struct {
	result    ScanResult // without At, and with Took in whole seconds
	isOverdue bool
}

func newsOf(m Member) news {
	scans := make(map[string]scanNews, len(m.Scans))
	for _, result := range m.Scans {
		isOverdue := flushstate.IsScanOverdue(m.ScanDelays[result.Table], result.Took)
		result.At = time.Time{}
		result.Took = result.Took.Truncate(time.Second)
		scans[result.Table] = scanNews{result: result, isOverdue: isOverdue}
	}

	hasPassed := !m.LastPass.IsZero()
	m.LastPass = time.Time{}
	m.Scans = nil
	m.ScanDelays = nil
	return news{member: m, hasPassed: hasPassed, scans: scans}
}

func (n news) equal(other news) bool { return reflect.DeepEqual(n, other) }
