package scan

import (
	"time"
)

// A Result describes one scan of one mapping.
type Result struct {
	Table string    // the mapping's name
	At    time.Time // when the scan finished
	Took  time.Duration

	Keys    int  // keys found
	Changed int  // keys marked as dirty
	Gone    int  // keys that disappeared since the previous scan
	Deleted int  // keys marked as deleted
	Refused bool // too many keys are gone, so no row is deleted

	Trouble, TroubleSource string // the error of a failed scan, and where it came from

	// The remaining fields help to diagnose a misconfigured mapping.
	Ignored          int    // keys, entries or members that were left in Redis
	WhyIgnored       string // the reason for one of them
	Unreadable       int    // the ignored keys that match the pattern, but have a part that its column rejects
	WhyUnreadable    string // the reason for one of them
	NothingFits      bool   // the scan found data, but none of it matches the mapping
	Unmatched        int    // keys that have the mapping's prefix, but match no mapping
	UnmatchedExample string
	WhyNoKeys        string // the likely reason why no key matches
	ChangedSet       string // the set that was scanned instead of the keyspace, if any
	Advice           string // see adviseFollow
}

// A Backlog estimates what a take mapping still has to consume.
type Backlog struct {
	Table   string        // the mapping's name
	Entries int           // the size of a fixed key; for a pattern, a lower bound on the number of keys
	Oldest  time.Duration // time since the worker first saw them
}

// A FollowState is the status of change capture.
type FollowState struct {
	Method   string    // how Redis reports changes, or FollowsByScan
	Gap      string    // the cause of the open gap, if any
	GapSince time.Time // when that gap opened
	Unheard  string    // a warning about changes that this method doesn't report
}

// A Reporter publishes the state of the scans to the job's other processes.
type Reporter interface {
	RecordScan(result Result, err error, next time.Time)
	ForgetScan(mapping string)
	MoveScanDue(mapping string, next time.Time)
	RecordScanRequest(answered int64)
	RecordBacklog(Backlog)
	BacklogOf(mapping string) Backlog
	RecordFollow(FollowState)
}
