package replication_test

import (
	"maps"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The values of the urgent argument of Views.Lacking.
const (
	forGrant   = false
	forRenewal = true
)

// The states of a replica in the primary's INFO.
const (
	caughtUp = "state=online,offset=900100"
	behind   = "state=online,offset=400"
	stalled  = "state=online,offset=400,lag=6"
	unlisted = ""
)

// fields describe a server as a Sentinel reports it.
type fields = replication.Watched

var (
	promoted      = fields{"flags": "slave,promoted"}
	formerPrimary = fields{"master-host": "?", "master-link-status": "err"}

	oldPrimary = replication.Primary{RunID: "one"}
	newPrimary = replication.Primary{RunID: "three"}
)

// watched applies changes to a healthy replica of h:1, which has the fields of SENTINEL REPLICAS in Redis 7.0.
func watched(changes ...fields) fields {
	server := fields{
		"ip": "h", "flags": "slave", "slave-priority": "100", "slave-repl-offset": "500",
		"down-after-milliseconds": "1000", "master-host": "h", "master-port": "1", "master-link-status": "ok",
	}
	for _, change := range changes {
		maps.Copy(server, change)
	}
	return server
}

// primaryWith returns a primary after a write at offset 900000. Replica h:2 has it, and h:3 is in the given state.
func primaryWith(state string) replication.Primary {
	info := "slave0:ip=h,port=2,state=online,offset=900100,lag=0\r\n" +
		"slave1:ip=h,port=3," + state + "\r\nmaster_repl_offset:900100\r\n"
	primary, _ := replication.ParsePrimary("one", info).After(replication.Primary{Offset: 900000})
	return primary
}

// view returns a Sentinel's view of the three servers, with changes to the primary and to replica h:3.
func view(primary, replica fields) replication.View {
	return replication.View{
		Primary: watched(fields{"port": "1", "runid": "one"}, primary),
		Replicas: []fields{
			watched(fields{"port": "2", "runid": "two"}),
			watched(fields{"port": "3", "runid": "three"}, replica),
		},
	}
}

// https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#replica-selection-and-priority
func TestViewsWaitOnlyForPromotableReplicas(t *testing.T) {
	for name, tt := range map[string]struct {
		info                     string
		sentinel                 fields
		grantWaits, renewalWaits bool
		allHaveWrite             bool
	}{
		"has the write":                 {info: caughtUp, allHaveWrite: true},
		"has only the SELECT before it": {info: "state=online,offset=900023", grantWaits: true},
		"has it under another address":  {info: caughtUp, sentinel: fields{"ip": "name"}},
		"lacks it under another address": {
			info: behind, sentinel: fields{"ip": "name"}, grantWaits: true, renewalWaits: true,
		},
		"is an alias of the first replica": {info: unlisted, sentinel: fields{"runid": "two"}},
		"is behind":                        {info: behind, grantWaits: true},
		"is behind and preferred": {
			info: behind, sentinel: fields{"slave-priority": "1"}, grantWaits: true, renewalWaits: true,
		},
		"is unresponsive and preferred": {
			info: behind, sentinel: fields{"slave-priority": "1", "last-ping-sent": "900"}, grantWaits: true,
		},
		"is never promoted":                {info: behind, sentinel: fields{"slave-priority": "0"}},
		"is down":                          {info: behind, sentinel: fields{"flags": "s_down,slave"}},
		"has not responded for 5 s":        {info: behind, sentinel: fields{"last-ok-ping-reply": "5001"}},
		"has stalled unnoticed":            {info: stalled, grantWaits: true},
		"has stalled and ranks last":       {info: stalled, sentinel: fields{"slave-repl-offset": "400"}},
		"waits for a snapshot":             {info: "state=wait_bgsave,offset=0"},
		"loads a snapshot":                 {info: "state=online,offset=0"},
		"was promoted by another Sentinel": {info: unlisted, grantWaits: true, renewalWaits: true},
		"was killed":                       {info: unlisted, sentinel: fields{"flags": "slave,disconnected"}},
		"is the former primary":            {info: unlisted, sentinel: formerPrimary},
		"has lost its link": {
			info: unlisted, sentinel: fields{"master-link-status": "err", "master-link-down-time": "2000"},
			grantWaits: true, renewalWaits: true,
		},
		"has lost its link and ranks last": {
			info:     unlisted,
			sentinel: fields{"master-link-status": "err", "master-link-down-time": "2000", "slave-repl-offset": "400"},
		},
		"lost its link long ago": {
			info: unlisted, sentinel: fields{"master-link-status": "err", "master-link-down-time": "11000"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			views := replication.Views{view(nil, tt.sentinel)}
			primary := primaryWith(tt.info)

			assert.Equal(t, views.Lacking(primary, forGrant) != nil, tt.grantWaits, "whether a grant waits")
			assert.Equal(t, views.Lacking(primary, forRenewal) != nil, tt.renewalWaits, "whether a renewal waits")
			assert.Equal(t, views.AllHaveWrite(primary), tt.allHaveWrite)
		})
	}
}

// The first Sentinel still sees the old primary. Each case describes the view of a second one.
func TestViewsRejectReplacedPrimary(t *testing.T) {
	unidentified := fields{"config-epoch": "1", "runid": ""}
	for name, tt := range map[string]struct {
		primary, replica       fields
		rejectsOld, rejectsNew bool
	}{
		"agrees":               {rejectsNew: true},
		"has missed a restart": {primary: fields{"runid": "zero", "flags": "s_down,master"}, rejectsNew: true},
		"has chosen a replica": {replica: promoted, rejectsOld: true, rejectsNew: true},
		"has promoted it":      {primary: fields{"config-epoch": "1"}, replica: promoted, rejectsOld: true},
		"has just learned of the promotion": {
			primary: unidentified, replica: fields{"runid": ""}, rejectsOld: true, rejectsNew: true,
		},
		"knows the old primary's ID": {primary: unidentified, replica: fields{"runid": "one"}, rejectsOld: true},
		"knows the new primary's ID": {primary: fields{"config-epoch": "1", "runid": "three"}, rejectsOld: true},
	} {
		t.Run(name, func(t *testing.T) {
			views := replication.Views{view(nil, nil), view(tt.primary, tt.replica)}

			assert.Equal(t, views.Replace(oldPrimary), tt.rejectsOld, "the old primary")
			assert.Equal(t, views.Replace(newPrimary), tt.rejectsNew, "the new primary")
		})
	}
}

func TestViewsRecallRunIDOfNewPrimary(t *testing.T) {
	views := replication.Views{view(fields{"port": "3", "runid": ""}, fields{"port": "1", "runid": ""})}

	views.Recall(replication.Views{view(nil, nil)})

	assert.False(t, views.Replace(newPrimary), views[0].Primary)
	assert.True(t, views.Replace(oldPrimary), views[0].Primary)
}

func TestViewsIgnoreFailedPromotion(t *testing.T) {
	views := replication.Views{view(nil, promoted)}

	assert.False(t, views.Replace(primaryWith(caughtUp)), "a replica that has the write can't have been promoted")
}

// A Sentinel whose view is missing may have promoted the former primary, unless that Sentinel is down.
func TestViewsWaitForFormerPrimaryIfAViewIsMissing(t *testing.T) {
	for peerFlags, wantWait := range map[string]bool{"sentinel": true, "s_down,sentinel": false} {
		t.Run(peerFlags, func(t *testing.T) {
			views := replication.Views{view(nil, formerPrimary)}
			views[0].Peers = []fields{watched(fields{"flags": peerFlags})}

			lacking := views.Lacking(primaryWith(unlisted), forGrant)

			assert.Equal(t, lacking != nil, wantWait, lacking)
		})
	}
}
