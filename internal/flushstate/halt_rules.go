package flushstate

import "time"

// A Verdict says what a flush job does after Redis or its database has lost data. A job halts only if a person can make
// a better decision than going on.
type Verdict int

// The verdicts, the mildest first.
const (
	GoOn      Verdict = iota // nothing is lost, or an operator has accepted it
	Report                   // the job goes on, and its status shows the loss
	HaltTakes                // the mappings with take halt
	HaltJob                  // all mappings halt
)

// LossEvidence is what a worker has found on both servers. The fields of a loss that it has not found are zero.
type LossEvidence struct {
	OnlyTakes       bool // all mappings have take, so no key has the value of a row
	NeedsLoad       bool // an older key would turn its row back, or would hide an edit of its mapping
	AcceptsRestored bool // the job is set to write entries twice rather than halt

	MissingKeys  *MissingKeys
	Rollback     *Rollback
	Gap          *Gap
	LacksCommits bool // the database lacks a transaction of the job
}

// MissingKeys is the evidence about a server that lacks the job's own keys, or the canary key of a slot.
type MissingKeys struct {
	AreEvicted      bool // the server's counts show that it has lost only single keys
	AreFlushed      bool // the server has kept running, and has counted a new FLUSHDB or FLUSHALL
	HasStartedEmpty bool // the server has restarted since it had the keys, and no server has loaded data meanwhile
	IsSetupKnown    bool // the worker knows the meanings and the pauses that the keys had
}

// A Rollback is the evidence about a server that lacks the position that the rows have.
type Rollback struct {
	Server          Server
	Found, Expected Position
	IsOfAnchor      bool // the position is that of a cluster's primary, and has a key of its own
	IsAccepted      bool // by an operator
}

// JudgeLoss is the one verdict about losses. TestJudgeLoss lists the events that lead to each piece of evidence.
func JudgeLoss(e LossEvidence) Verdict {
	return max(e.judgeMissingKeys(), e.judgeRollback(), e.judgeGap(), e.judgeCommits())
}

func (e *LossEvidence) judgeMissingKeys() Verdict {
	switch m := e.MissingKeys; {
	case m == nil, m.AreEvicted:
		return GoOn
	case e.OnlyTakes && (m.AreFlushed || m.HasStartedEmpty) && m.IsSetupKnown: // otherwise a snapshot may have brought entries back
		return Report
	}
	return HaltJob
}

func (e *LossEvidence) judgeRollback() Verdict {
	switch r := e.Rollback; {
	case r == nil, r.IsAccepted, r.lacksOnlyAnchor():
		return GoOn
	case r.Server.HasLostLastWrites(r.Found, r.Expected), !e.NeedsLoad:
		return Report
	}
	return HaltJob
}

// lacksOnlyAnchor reports whether the key with the position was evicted or deleted. The canary keys show whether all
// keys are gone.
func (r *Rollback) lacksOnlyAnchor() bool {
	return r.IsOfAnchor && r.Found == Position{} && r.Server.Stream == r.Expected.Stream &&
		(r.Server.MayLoseAnyKey() || !r.Server.MayHaveRestartedSince(r.Expected.At))
}

// Lost returns for how long the writes are lost at most. It returns 0 if that is unknown.
func (r *Rollback) Lost() time.Duration {
	if r.Found.At == 0 {
		return 0
	}
	return time.Duration(max(0, r.Expected.At-r.Found.At)) * time.Microsecond
}

// judgeGap halts for a restored backup, because an operator may have a newer one. What a promoted replica lacks is lost
// either way.
func (e *LossEvidence) judgeGap() Verdict {
	switch g := e.Gap; {
	case g == nil:
		return GoOn
	case e.AcceptsRestored, g.Older == OlderDatabase && g.HasFailedOver && g.Busy <= 2*FailoverLoss: // Busy can begin one short pause too early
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
