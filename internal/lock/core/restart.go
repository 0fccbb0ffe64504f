package core

import "time"

// A restart of Redis can lose every lock. It also breaks every connection, and empties the script cache. So a holder
// watches a subscription and renews when that breaks, and a caller that finds its script missing pauses for the holder to
// stop. This file has the rules of both sides.

const (
	// RestartPause is how long callers leave a restarted server to its holders.
	RestartPause = 250 * time.Millisecond

	// WatchAfter is the age at which a lease starts the subscription. It is below RestartPause, because a younger lease
	// learns of a restart only then.
	WatchAfter = 150 * time.Millisecond

	// maxReconnectRetry limits the backoff of renewals while the server is down, so that one fits into RestartPause.
	maxReconnectRetry = 100 * time.Millisecond
)

// A Server is what INFO says about a server. Hidden fields are zero.
type Server struct {
	RunID         string
	Uptime        time.Duration // in whole seconds
	HasUptime     bool
	HasLoadedData bool
	Clients       int64
	MaxClients    int64
}

// MayHaveHolders reports whether the server has just replaced one whose holders may still be working. A client that is
// younger than the server can't tell a restart from a first start, as in a test. It then allows only for the first second,
// or for the time that the server took to load data.
func (s Server) MayHaveHolders(clientAge time.Duration) bool {
	if !s.HasUptime || s.Uptime >= time.Minute {
		return false
	}

	return s.Uptime <= time.Second || s.HasLoadedData || clientAge > s.Uptime+time.Second
}

// HasSpareConnections reports whether each holder can have a second connection without crowding out the application.
func (s Server) HasSpareConnections() bool { return s.MaxClients >= 500 && s.Clients < s.MaxClients/2 }

// RenewNow makes every lease due, because the server may have restarted.
func (w *Watchdog) RenewNow(now Instant) {
	w.doubtedAt = now
	for _, l := range w.Leases() {
		if isInFlight := l.due == Never && l.until != l.fixedEnd(); !isInFlight {
			l.due = now
			w.leases.fix(l.at)
		}
	}
}
