package flushstate

import "time"

// This file decides whether a loss halts a flush job. The texts about a halt are elsewhere: those of the status in
// internal/admin/monitor/flushhalt.go, the errors in flush/internal/guard/errors.go, and the stored ones in
// flush/internal/ledger/loss_halt.go and control_recovery.go.

// A Verdict says what a flush job does after Redis or its database has lost data. A job halts only if a person can make
// a better decision than continuing.
type Verdict int

// The verdicts, the mildest first.
const (
	GoOn      Verdict = iota // nothing is lost, or an operator has accepted it
	Report                   // the job continues, and its status shows the loss
	HaltTakes                // the mappings with take halt
	HaltJob                  // all mappings halt
)

// LossEvidence is what a worker has found on both servers. The fields of a loss that it has not found are zero.
type LossEvidence struct {
	OnlyTakes       bool // all mappings have take, so no key has the value of a row
	NeedsLoad       bool // an outdated key would overwrite a newer row, or would hide an edit of its mapping
	AcceptsRestored bool // the job is set to write entries twice rather than halt

	MissingKeys  *MissingKeys
	Rollback     *Rollback
	Gap          *Gap // Redis and the database disagree on which taken entries are written
	LacksCommits bool // the database lacks a transaction of the job
}

// MissingKeys is the evidence about a server that lacks the job's own keys, or a canary key: the key that the job keeps
// in each slot of a cluster to notice a loss there.
type MissingKeys struct {
	AreEvicted      bool // the server's counts show that it has lost only single keys
	AreFlushed      bool // the server has kept running, and has counted a new FLUSHDB or FLUSHALL
	HasStartedEmpty bool // the server has restarted since it had the keys, and no server has loaded data meanwhile
	IsSetupKnown    bool // the worker knows the recorded mappings and the pauses that the lost keys had
}

// A Rollback is the evidence about a Redis server that was rolled back: its position, a timestamp that the worker
// commits with the rows, is older than the database expects.
type Rollback struct {
	Server          Server
	Found, Expected RedisPosition
	IsOfAnchor      bool // the position is from an anchor: a key that has only the position of one primary of a cluster
	IsAccepted      bool // by an operator
}

// JudgeLoss returns the most severe verdict that the evidence calls for. The package documentation of flush/internal/guard
// lists the events behind each kind of evidence.
func JudgeLoss(e LossEvidence) Verdict {
	return max(e.judgeMissingKeys(), e.judgeRollback(), e.judgeGap(), e.judgeCommits())
}

func (e *LossEvidence) judgeMissingKeys() Verdict {
	missing := e.MissingKeys
	if missing == nil || missing.AreEvicted {
		return GoOn
	}

	emptied := missing.AreFlushed || missing.HasStartedEmpty // otherwise, a snapshot may have brought entries back
	if e.OnlyTakes && emptied && missing.IsSetupKnown {
		return Report
	}

	return HaltJob
}

func (e *LossEvidence) judgeRollback() Verdict {
	switch r := e.Rollback; {
	case r == nil, r.IsAccepted, r.lacksOnlyAnchorKey():
		return GoOn
	case r.Server.HasLostOnlyLastWrites(r.Found, r.Expected), !e.NeedsLoad: // nothing newer can be had, or old keys do no harm
		return Report
	}

	return HaltJob
}

// lacksOnlyAnchorKey reports whether the anchor was evicted or deleted. The canary keys show whether all keys are gone.
func (r *Rollback) lacksOnlyAnchorKey() bool {
	anchorMissing := r.IsOfAnchor && r.Found == RedisPosition{}
	sameStream := r.Server.Stream == r.Expected.Stream
	if !anchorMissing || !sameStream {
		return false
	}

	return r.Server.MayLoseAnyKey() || !r.Server.MayHaveRestartedSince(r.Expected.At)
}

// Lost returns the longest span of time whose writes may be missing, or 0 if that is unknown.
func (r *Rollback) Lost() time.Duration {
	if r.Found.At == 0 {
		return 0
	}

	return time.Duration(max(0, r.Expected.At-r.Found.At)) * time.Microsecond
}

// judgeGap halts for a restored backup, because an operator may have a newer one. What a promoted replica lacks is lost
// either way.
func (e *LossEvidence) judgeGap() Verdict {
	if e.Gap == nil {
		return GoOn
	}

	const maxBusy = 2 * FailoverLoss // Busy can include a pause of up to FailoverLoss
	lostInFailover := e.Gap.Older == OlderDatabase && e.Gap.HasFailedOver && e.Gap.Busy <= maxBusy
	if e.AcceptsRestored || lostInFailover {
		return Report
	}

	return HaltTakes
}

// judgeCommits reports a loss that the job repairs by writing all keys again. Taken entries show as a Gap.
func (e *LossEvidence) judgeCommits() Verdict {
	if e.LacksCommits && !e.OnlyTakes {
		return Report
	}

	return GoOn
}

// JobContinuesClause is part of the report of lost writes. The same loss can still halt the take mappings, so the status
// of a halted job omits it.
const JobContinuesClause = "the job goes on, and "
