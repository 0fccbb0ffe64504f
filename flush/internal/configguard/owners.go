package configguard

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file finds the job under another prefix that owns a mapping's keys (first_use.go).
//
// An owner pauses a mapping only once it has sent a heartbeat since this worker became active, so that a finished test
// run or cutover stops nobody. From then on, the pause lasts until the owner is forgotten or drops its mapping, which
// covers its deploys and outages. A job that has consumed nothing holds its keys only while it runs.

const (
	// maxHeartbeatGap is the age at which the last heartbeat of a worker, which sends one every 2 s, isn't worth waiting on.
	maxHeartbeatGap = 5 * time.Second
	heartbeatPoll   = 200 * time.Millisecond

	// recoveryTime is how long an owner may take to register again after Redis was emptied.
	recoveryTime = 2 * flushstate.MemberTimeout
)

// An ownerSearch is the active worker's view of the jobs under other prefixes.
type ownerSearch struct {
	job    *job.Job
	prefix string
	open   OpenJob
	began  time.Time

	hasFinished  bool            // a search has finished
	isListDenied bool            // the Redis user may not read the announced prefixes
	isDenied     map[string]bool // by prefix: the Redis user may not read its jobs

	// unrelated is a queue of the prefixes whose jobs shared no keys with this one. They take turns at being reread, so
	// that the cost of a search doesn't grow with the number of tenants.
	unrelated []string
}

// A rival is a job under another prefix that reads some of this job's keys.
type rival struct {
	ledger.Owner
	meanings []Meaning
	status   ledger.Status
}

// RespectOwners makes reviews pause the mappings whose keys belong to another database. prefix is the job's literal
// key prefix. Only the active worker may call it, because reviews then write to the database.
func (rv *Reviewer) RespectOwners(prefix string, open OpenJob, tables *dialect.DB, pool *sql.DB) {
	if !slices.ContainsFunc(rv.job.Routes, Consumes) {
		return
	}
	rv.history = &history{job: rv.job, tables: tables, pool: pool}
	rv.search = &ownerSearch{job: rv.job, prefix: prefix, open: open, began: time.Now(), isDenied: make(map[string]bool)}
}

// updateOwners sets rv.uses and rv.owners. Without RespectOwners, it takes them from the last review.
func (rv *Reviewer) updateOwners(ctx context.Context, c ledger.Control) (err error) {
	if rv.history == nil {
		rv.uses = readFirstUses(c)
		rv.owners = make(map[*route.Route]ledger.Owner)
		for _, r := range rv.job.Routes.Filter(Consumes) {
			if pause := c.MappingPause(r.Name); pause.HasOwner() {
				rv.owners[r] = pause.Owner
			}
		}
		return nil
	}

	if err := rv.history.update(ctx, c, &rv.registry); err != nil {
		return err
	}
	rv.uses = rv.history.uses
	rv.owners, err = rv.search.run(ctx, c, rv.history, &rv.registry)
	return err
}

// run returns the owner of each mapping that has one. If a possible owner may just have been killed, it waits for up to
// maxHeartbeatGap to find out. That can only happen right after the worker has become active.
func (s *ownerSearch) run(
	ctx context.Context, c ledger.Control, h *history, reg *registry,
) (map[*route.Route]ledger.Owner, error) {
	// Nobody precedes an undated mapping.
	if !slices.ContainsFunc(h.uses, func(use firstUse) bool { return use.IsCurrent && !use.When.isUndated() }) {
		return nil, nil
	}

	for {
		activeFor := time.Since(s.began)
		rivals, unread, err := s.readRivals(ctx, c, reg)

		// Only a mapping that has never consumed has to wait for a primary that the job doesn't need otherwise.
		isNew := func(use firstUse) bool { return use.IsCurrent && !use.When.hasConsumed() }
		if err != nil && !s.hasFinished && slices.ContainsFunc(h.uses, isNew) {
			return nil, err
		}

		owners := make(map[*route.Route]ledger.Owner)
		mustWait := false
		isRecovering := c.ReadAt().Sub(time.UnixMicro(c.Generation())).Abs() < recoveryTime
		for r, i := range h.current {
			owner, isUndecided := chooseOwner(c, h.uses, h.uses[i].Keys, rivals, activeFor)
			pause := c.MappingPause(r.Name)
			isUndatedOwner := func(o rival) bool { return o.Database == pause.Owner.Database && o.hasUndated(h.uses[i].Keys) }
			switch {
			case owner != nil:
				owners[r] = owner.Owner
				if _, hasConsumed := owner.isAheadOf(h.uses, h.uses[i].Keys); hasConsumed {
					h.uses[i].YieldedTo = owner.Database
				}
			case pause.HasOwner() && (unread[pause.Owner.Prefix] || isRecovering || slices.ContainsFunc(rivals, isUndatedOwner)):
				owners[r] = pause.Owner
			case isUndecided:
				mustWait = true
			}
		}
		if !mustWait || activeFor > maxHeartbeatGap {
			s.hasFinished = true
			return owners, nil
		}
		if err := backoff.Sleep(ctx, heartbeatPoll, nil); err != nil {
			return nil, err
		}
	}
}

// chooseOwner returns the rival that owns some of a mapping's keys, preferably a running one. If there is none,
// isUndecided reports whether the next heartbeat of a rival would change that.
func chooseOwner(
	c ledger.Control, uses firstUses, keys keySet, rivals []rival, activeFor time.Duration,
) (owner *rival, isUndecided bool) {
	for i := range rivals {
		other := &rivals[i]
		isFirst, hasConsumed := other.isAheadOf(uses, keys)
		switch {
		case !isFirst:
		case other.hasHeartbeatWithin(min(activeFor, flushstate.MemberTimeout)):
			return other, false
		case hasConsumed && other.hasPaused(c):
			owner = other
		case other.hasHeartbeatWithin(maxHeartbeatGap):
			isUndecided = true
		}
	}
	return owner, isUndecided
}

// isAheadOf reports whether the rival was the first to use some of the keys, and whether it has consumed any of those.
func (o *rival) isAheadOf(uses firstUses, keys keySet) (isFirst, hasConsumed bool) {
	for _, theirs := range o.meanings {
		contest := uses.contestWith(keys, theirs, o.status.Control)
		if !contest.areTheyFirst(o.Database) {
			continue
		}
		if contest.theirs.haveConsumed() {
			return true, true
		}
		isFirst = isFirst || o.canConsume(theirs.Mapping)
	}
	return isFirst, false
}

// hasUndated reports whether the rival has registered some of the keys without a history, as releases up to 0.16 did.
// Such a record lacks the mapping's exceptions, so it can only keep a pause, until the rival is upgraded or forgotten.
func (o *rival) hasUndated(keys keySet) bool {
	uses := readFirstUses(o.status.Control)
	return slices.ContainsFunc(o.meanings, func(registered Meaning) bool {
		theirs, isDated := uses.find(registered)
		return !isDated && keys.overlaps(theirs)
	})
}

func (o *rival) canConsume(mapping string) bool {
	c := o.status.Control
	return o.status.HasReadyWorker() && !c.IsHalted() && !c.IsPaused() && !c.IsMappingPaused(mapping)
}

func (o *rival) hasHeartbeatWithin(age time.Duration) bool {
	return slices.ContainsFunc(o.status.Reports, func(report ledger.Report) bool { return report.Age < age })
}

// hasPaused reports whether a job with the rival's database has paused a mapping. Both may have been renamed since.
func (o *rival) hasPaused(c ledger.Control) bool {
	for _, pause := range c.Pauses() {
		if pause.HasOwner() && pause.Owner.Database == o.Database {
			return true
		}
	}
	return false
}

// readRivals returns the rivals that it could read, and the prefixes that it couldn't. A missing permission is no
// error, because a Redis user may be confined to its own prefix. Such a request isn't repeated.
func (s *ownerSearch) readRivals(
	ctx context.Context, c ledger.Control, reg *registry,
) (rivals []rival, unread map[string]bool, err error) {
	if len(s.unrelated) > 0 {
		s.unrelated = s.unrelated[1:] // it is this one's turn
	}
	prefixes, err := s.listPrefixes(ctx, c)
	unread = maps.Clone(s.isDenied)
	for _, prefix := range prefixes {
		if prefix == s.prefix || s.isDenied[prefix] {
			continue
		}
		found, readErr := s.readPrefix(ctx, c, reg, prefix)
		rivals = append(rivals, found...)
		unread[prefix] = readErr != nil
		if readErr != nil && script.Denied(readErr.Error()) {
			s.isDenied[prefix] = true
		} else if readErr != nil {
			err = readErr
		}
	}
	return rivals, unread, err
}

// listPrefixes returns the prefixes to search for an owner. After an error, it omits the announced ones. The default
// prefix and those of known owners never wait for their turn.
func (s *ownerSearch) listPrefixes(ctx context.Context, c ledger.Control) (prefixes []string, err error) {
	if !s.isListDenied {
		prefixes, err = s.job.Ledger.ReadPrefixes(ctx)
	}
	if err != nil && script.Denied(err.Error()) {
		s.isListDenied, err = true, nil
	}

	prefixes = slices.DeleteFunc(prefixes, func(prefix string) bool { return slices.Contains(s.unrelated, prefix) })
	prefixes = append(prefixes, lockkeeper.DefaultPrefix)
	for _, pause := range c.Pauses() {
		if pause.HasOwner() {
			prefixes = append(prefixes, pause.Owner.Prefix)
		}
	}
	return lists.Distinct(prefixes), err
}

// readPrefix returns the rivals under one prefix that write to another database, and updates s.unrelated.
func (s *ownerSearch) readPrefix(ctx context.Context, c ledger.Control, reg *registry, prefix string) ([]rival, error) {
	texts, err := s.open(prefix, s.job.Name).Ledger.ReadRegistry(ctx)
	if err != nil {
		return nil, err
	}

	// An empty registry proves nothing, because a worker announces its prefix before it registers its job.
	isUnrelated := len(texts) > 0
	s.unrelated = slices.DeleteFunc(s.unrelated, func(queued string) bool { return queued == prefix })

	var rivals []rival
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		theirs, _ := decodeRegistration(texts[name]) // an unreadable registration counts as none
		if !reg.overlaps(theirs.Meanings) {
			continue
		}
		isUnrelated = false
		status, err := s.open(prefix, name).Ledger.ReadStatus(ctx)
		if err != nil {
			return rivals, err
		}

		// A copy of a database has the same identity, but another location.
		database := status.Control.Database()
		isForgotten := database == ""
		hasOurDatabase := database == c.Database() && status.Control.Locations().IsHome(c.Locations().Current)
		if !isForgotten && !hasOurDatabase {
			owner := ledger.Owner{Job: name, Prefix: prefix, Database: database}
			rivals = append(rivals, rival{Owner: owner, meanings: theirs.Meanings, status: status})
		}
	}

	if isUnrelated {
		s.unrelated = append(s.unrelated, prefix)
	}
	return rivals, nil
}

// describeJob names a job under another prefix. It is part of Meaning.Accepts and of a reason's ID, so don't reword it.
func describeJob(name, prefix string) string {
	return fmt.Sprintf("job %s under the prefix %q", name, prefix)
}
