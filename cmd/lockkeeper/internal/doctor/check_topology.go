package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/rights"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A SentinelView is the answer of one Sentinel about the primary.
type SentinelView struct {
	Address   string
	Err       error  // the Sentinel is silent, or refuses
	Primary   string // address
	Others    int    // number of other Sentinels that it knows
	Quorum    int    // number of Sentinels that have to agree that the primary is gone
	DownAfter time.Duration
	NoQuorum  error // why there can be no failover now, or nil

	HidesReplicas bool // the user lacks a right that lockkeeper.Config.Sentinel needs

	Watched replication.View // the primary and its replicas
}

// lookAtAll reads the facts of each primary, and asks the Sentinels. p has the settings that are the
// same for all servers.
func lookAtAll(ctx context.Context, s *cli.Server, p Patient) ([]*Facts, error) {
	p.Address, p.Topology = s.Address, s.Topology()
	if p.Topology == cli.Sentinel || p.Locks.Replicas > 0 {
		p.Use = p.Use.And(rights.Use{Commands: []string{"wait"}})
	}
	asking, cancel := context.WithTimeout(ctx, askMost)
	defer cancel()
	if _, err := p.findScriptKeys(asking, s.Conn); isHopeless(err) || (err != nil && s.WrongURL() != nil) {
		return nil, err
	}
	nodes, err := s.Primaries(asking)
	if err != nil {
		return nil, err
	}
	views := askSentinels(asking, s)
	_, primary := s.Sentinels()
	all, errs := make([]*Facts, len(nodes)), make([]error, len(nodes))
	places := make(chan struct{}, 8) // servers that are asked at the same time
	var looks sync.WaitGroup
	for i, node := range nodes {
		one := p
		one.Redis, one.Server = node, s.Options()
		switch {
		case p.Topology == cli.Cluster:
			one.Server.Addr = node.Options().Addr
			one.Node = goredisconn.New(node)
		case len(views) > 0:
			one.Server.Addr = primaryOf(views)
		}
		looks.Go(func() {
			places <- struct{}{}
			defer func() { <-places }()
			all[i], errs[i] = Look(ctx, one)
		})
	}
	looks.Wait()
	for i, facts := range all {
		if errs[i] != nil {
			return nil, errs[i]
		}
		facts.Sentinels, facts.Primary, facts.Advice = views, primary, s.Conn.TimeoutAdvice(p.TTL)
		facts.SentinelUser = s.SentinelUser()
	}
	return all, nil
}

// askSentinels asks the Sentinels in the URL.
func askSentinels(ctx context.Context, s *cli.Server) (views []SentinelView) {
	addresses, primary := s.Sentinels()
	for _, address := range addresses {
		view := SentinelView{Address: address}
		view.Err = s.AskSentinel(address, func(c *redis.SentinelClient) error {
			state, err := c.Master(ctx, primary).Result()
			refusal := err
			if err == nil {
				var replicas []map[string]string
				replicas, refusal = c.Replicas(ctx, primary).Result()
				view.Watched.Primary = state
				for _, replica := range replicas {
					view.Watched.Replicas = append(view.Watched.Replicas, replica)
				}
			}
			view.HidesReplicas = refusal != nil && script.Denied(refusal.Error())
			if err != nil {
				return err
			}
			others, _ := Info(state).number("num-other-sentinels")
			quorum, _ := Info(state).number("quorum")
			downAfter, _ := Info(state).number("down-after-milliseconds")
			view.Primary, view.Others, view.Quorum = net.JoinHostPort(state["ip"], state["port"]), int(others), int(quorum)
			view.DownAfter = time.Duration(downAfter) * time.Millisecond
			view.NoQuorum = c.CkQuorum(ctx, primary).Err()
			return nil
		})
		views = append(views, view)
	}
	return views
}

// primaryOf returns the address of the primary from the first Sentinel that answers, or "".
func primaryOf(views []SentinelView) string {
	for _, v := range views {
		if v.Err == nil {
			return v.Primary
		}
	}
	return ""
}

// checkTopology names the topology, and what a failover can lose.
func checkTopology(f *Facts) []Finding {
	const why = "a primary grants a lock before its replicas know of it: after a failover, another process can get a lock that is still held. " +
		"The first holder notices the loss at its next renewal, within a third of the TTL; until then, only the fence stops its writes"
	const fix = checkTheFence + ", or use a service that loses no write in a failover"
	replicas := plural(int64(len(f.Replicas)), "replica", "replicas")
	if !f.Info.tellsReplicas() {
		replicas = "an unknown number of replicas"
	}
	switch f.Topology {
	case cli.Sentinel:
		planned := "a planned failover keeps all locks, since this program, and others with Config.Sentinel, wait for the replicas. "
		if len(f.missingFailoverRights()) > 0 {
			planned = "a planned failover can lose locks until the user has the rights that the check failover names. "
		}
		return bad(Note, fmt.Sprintf("Sentinel: a primary at %s with %s", cmp.Or(primaryOf(f.Sentinels), "an unknown address"), replicas),
			planned+"After a crash, a server that lacks a lock can still become the primary; then only the fence stops the first holder's writes", fix)
	case cli.Cluster:
		return bad(Note, "a cluster: each lock is on one of its primaries", why, fix)
	}
	if f.Info["role"] == "" {
		return nil
	}
	return fine("one server with %s", replicas)
}

func withoutReplica(primary string) []Finding {
	return bad(Warning, primary+" has no replica", "if it fails, its locks can't be renewed or taken until it is back", "give it a replica")
}

// How long a silent primary can stay unnoticed, as a multiple of the setting (down-after-milliseconds or
// cluster-node-timeout).
const (
	sentinelNotices = 2   // a Sentinel pings once per setting, and at least once a second
	clusterNotices  = 1.5 // a node pings another one after half the setting, and waits a whole one for the answer
)

const (
	electionTakes = 1800 * time.Millisecond // until clients have found the new primary
	timeoutStep   = 500 * time.Millisecond  // also the shortest advised setting: a busy server can be silent for a while
)

// failoverTakes returns the longest time without a primary. notices is one of the factors above.
func failoverTakes(notices float64, timeout time.Duration) time.Duration {
	return time.Duration(float64(timeout)*notices) + electionTakes
}

// renewalTime returns how long a renewal can take before lockkeeper run gives up the lock. The previous
// renewal was a third of the TTL earlier, and the last third is for ending the command.
func (f *Facts) renewalTime() time.Duration { return core.RenewInterval(f.TTL) }

// isSlow reports whether leases can end before a failover is over.
func (f *Facts) isSlow(notices float64, timeout time.Duration) bool {
	return failoverTakes(notices, timeout) > f.renewalTime()
}

// slowFailover returns the finding for a slow failover. command changes the setting; its last word, the
// value in milliseconds, is missing.
func (f *Facts) slowFailover(notices float64, timeout time.Duration, command string) []Finding {
	what := fmt.Sprintf("it can take %s to replace a primary that fails; locks with a TTL of %s can have only %s left",
		short(failoverTakes(notices, timeout)), f.TTL, short(f.renewalTime()))
	const why = "meanwhile, no lock can be renewed or taken, and holders lose their locks"
	fix := "shorten the setting on each Sentinel or node, or give locks a longer TTL"
	best := time.Duration(float64(f.renewalTime()-electionTakes) / notices).Truncate(timeoutStep)
	if best < timeoutStep {
		best = timeoutStep
		fix = fmt.Sprintf("give locks a TTL of %s or more", (3*failoverTakes(notices, best) + time.Second - 1).Truncate(time.Second))
	}
	if timeout <= best {
		return bad(Warning, what, why, fix)
	}
	return bad(Warning, what, why, fix, fmt.Sprint(command, " ", best.Milliseconds()))
}

// checkSentinels checks whether the Sentinels can make a failover, and how soon.
func checkSentinels(f *Facts) []Finding {
	var findings []Finding
	add := func(what, why, fix string) { findings = append(findings, bad(Warning, what, why, fix)...) }
	var slowest SentinelView
	var noQuorum []string // addresses of Sentinels that see too few others
	var reason error
	answers, others := 0, 0
	for _, v := range f.Sentinels {
		var refusal redis.Error
		switch {
		case errors.As(v.Err, &refusal):
			findings = append(findings, bad(Note, fmt.Sprintf("the Sentinel at %s refuses to describe the primary: %s", v.Address, refusal), "the doctor can't check whether a failover is possible",
				"use a Sentinel user with these rights", f.grantAtSentinels("+sentinel|master +sentinel|ckquorum"))...)
			continue
		case v.Err != nil:
			add(fmt.Sprintf("the Sentinel at %s gives no answer: %s", v.Address, oneLine(v.Err)), "a failover needs more than half of all Sentinels", "start the Sentinel, or remove it from the URL")
			continue
		case v.Primary != primaryOf(f.Sentinels):
			add(fmt.Sprintf("the Sentinel at %s says that the primary is at %s, and another one says %s", v.Address, v.Primary, primaryOf(f.Sentinels)),
				"clients that ask different Sentinels can get the same lock", "wait until the failover is over; if the Sentinels still disagree, see their logs")
		case v.NoQuorum != nil:
			noQuorum = append(noQuorum, v.Address)
			reason = v.NoQuorum
		case v.Others < 2:
			add(fmt.Sprintf("there is no more than %s", plural(int64(v.Others+1), "Sentinel", "Sentinels")), "if one fails, the others are too few for a failover", "run three, on machines that do not fail together")
		}
		answers, others = answers+1, max(others, v.Others)
		if v.DownAfter > slowest.DownAfter {
			slowest = v
		}
	}
	if reason != nil {
		fix := "start the missing Sentinels"
		if answers == len(f.Sentinels) && answers > others {
			fix = "the Sentinels do not see each other: check sentinel-pass and the network between them"
		}
		add(fmt.Sprintf("there can be no failover: %s (%s)", oneLine(reason), strings.Join(noQuorum, ", ")), "if the primary fails, no lock can be taken or renewed until it is back", fix)
	}
	if unlinked := f.findUnlinkedReplicas(); len(unlinked) > 0 {
		findings = append(findings, unlinked...)
	} else if f.Info.tellsReplicas() && len(f.Replicas) == 0 {
		findings = append(findings, withoutReplica("the primary")...)
	}
	if answers > 0 && f.isSlow(sentinelNotices, slowest.DownAfter) {
		findings = append(findings, f.slowFailover(sentinelNotices, slowest.DownAfter, "SENTINEL SET "+f.Primary+" down-after-milliseconds")...)
	}
	if findings == nil {
		return fine("%s can replace the primary", plural(int64(others+1), "Sentinel", "Sentinels"))
	}
	return findings
}

// findUnlinkedReplicas names the replicas for which a grant would still wait when all connected ones have it.
func (f *Facts) findUnlinkedReplicas() (findings []Finding) {
	primary := replication.Primary{RunID: f.Info["run_id"]}
	for _, r := range f.Replicas {
		addr := strings.NewReplacer("[", "", "]", "").Replace(r.Address) // core has no brackets around IPv6
		primary.Replicas = append(primary.Replicas, replication.Replica{Addr: addr, Online: r.State == "online", HasWrite: r.State == "online"})
	}
	var views replication.Views
	for _, v := range f.Sentinels {
		views = append(views, v.Watched)
	}
	if f.Info["role"] != "master" || !f.Info.tellsReplicas() || views.Replace(primary) {
		return nil
	}
	for _, addr := range slices.Compact(slices.Sorted(slices.Values(views.Lacking(primary, false)))) {
		findings = append(findings, bad(Serious, "the replica at "+addr+" has no link to the primary, but the Sentinels could still promote it",
			"grants and renewals wait for that replica, so all work under locks stops",
			"repair the link (the replica's log has the reason), or set replica-priority 0 on that replica")...)
	}
	return findings
}

// findOnAll returns the findings of a check on all servers. A finding that does not apply to all of them
// begins with the addresses.
func findOnAll(judge func(*Facts) []Finding, all []*Facts) []Finding {
	var found []Finding
	where := make(map[string][]string) // addresses, by finding
	for _, f := range all {
		for _, one := range judge(f) {
			text := fmt.Sprint(one)
			if where[text] == nil {
				found = append(found, one)
			}
			where[text] = append(where[text], f.Server)
		}
	}
	if len(all) < 2 {
		return found
	}
	faults := slices.DeleteFunc(slices.Clone(found), func(f Finding) bool { return f.Level == OK })
	if len(faults) == 0 {
		return found[:min(len(found), 1)]
	}
	for i := range faults {
		if at := where[fmt.Sprint(faults[i])]; len(at) < len(all) {
			faults[i].What = strings.Join(at, ", ") + ": " + faults[i].What
		}
	}
	return faults
}
