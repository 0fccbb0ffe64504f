package lockkeeper

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A layout is what a client has learned about the place of its locks. On a Redis Cluster, the keys of a
// request must be in one hash slot; a single server takes any. The first request for several slots
// finds out which it is. A proxy that shards takes any keys too, and only the survey tells it from a single server.
type layout struct {
	state       atomic.Int32
	survey      *script.Survey
	surveyOfAll *script.Survey // also of keys without the prefix
	isSurveying atomic.Bool    // in the background
}

func (l *layout) prepareSurveys(conn Conn, prefix string) {
	l.survey = script.NewSurvey(conn, prefix, script.Samples)
	l.surveyOfAll = l.survey
	if core.HashTag(prefix) != "" { // such keys are on one server, however many there are
		l.surveyOfAll = script.NewSurvey(conn, "", script.Samples)
	}
}

const (
	layoutUnknown int32 = iota
	layoutSingle
	layoutCluster
)

// bySlot reports whether a request should have the keys of one slot only. overdue means that the last
// request for such a key got no usable answer. Unless there is one server, that may be because it went
// to the server of another key.
func (l *layout) bySlot(overdue bool) bool {
	state := l.state.Load()
	return state == layoutCluster || (overdue && (state == layoutUnknown || l.survey.Known() == script.OnSeveralServers))
}

// splits learns from the outcome of a request for these keys. It reports whether the request has to be
// repeated slot by slot.
func (l *layout) splits(keys []string, err error) bool {
	refused := l.isRefusal(err)
	if err != nil && !refused || err == nil && l.state.Load() != layoutUnknown {
		return false
	}
	first := script.Slot(keys[0])
	if !slices.ContainsFunc(keys, func(key string) bool { return script.Slot(key) != first }) {
		return false
	}
	if refused {
		l.state.Store(layoutCluster)
	} else {
		l.state.CompareAndSwap(layoutUnknown, layoutSingle)
	}
	return refused
}

// isRefusal reports whether err may mean that the keys of a request are in several slots: a CROSSSLOT
// error of the server, or a panic of rueidis or valkey-go.
func (l *layout) isRefusal(err error) bool {
	if line := script.Line(err); line != "" {
		return script.IsCrossSlot(line)
	}
	var panicked *script.PanicError
	return errors.As(err, &panicked) && l.state.Load() != layoutSingle
}
