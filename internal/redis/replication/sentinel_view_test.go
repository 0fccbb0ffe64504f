package replication_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
)

// watched returns a healthy replica of h:1, with the fields of SENTINEL REPLICAS in Redis 7.0.
func watched(changes string) replication.Watched {
	w := make(replication.Watched)
	for pair := range strings.FieldsSeq("ip=h flags=slave slave-priority=100 slave-repl-offset=500 down-after-milliseconds=1000 " +
		"master-host=h master-port=1 master-link-status=ok " + changes) {
		name, value, _ := strings.Cut(pair, "=")
		w[name] = value
	}
	return w
}

// primary returns a server whose replica h:2 has a write at offset 900000, and perhaps a second replica.
func primary(second string) replication.Primary {
	info := "slave0:ip=h,port=2,state=online,offset=900100,lag=0\r\nslave1:ip=h,port=3," + second + "\r\nmaster_repl_offset:900100\r\n"
	p, _ := replication.ParsePrimary("one", info).After(replication.Primary{Offset: 900000})
	return p
}

func view(primary, second string) replication.View {
	return replication.View{Primary: watched("port=1 runid=one " + primary), Replicas: []replication.Watched{watched("port=2 runid=two"), watched("port=3 runid=three " + second)}}
}

// https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#replica-selection-and-priority
func TestWhichReplicaIsWaitedFor(t *testing.T) {
	const has, behind, stalled, gone = "state=online,offset=900100", "state=online,offset=400", "state=online,offset=400,lag=6", ""
	const broken = "master-link-status=err master-link-down-time=2000 "
	for _, c := range []struct {
		name, atPrimary, atSentinel string
		grant, renewal              bool
	}{
		{"has the write", has, "", false, false},
		{"has only the SELECT before it", "state=online,offset=900023", "", true, false},
		{"has it under another address", has, "ip=name", false, false},
		{"lacks it under another address", behind, "ip=name", true, true},
		{"is the first one under another address", gone, "runid=two", false, false},
		{"is behind", behind, "", true, false},
		{"is behind and preferred", behind, "slave-priority=1", true, true},
		{"is silent and preferred", behind, "slave-priority=1 last-ping-sent=900", true, false},
		{"is never promoted", behind, "slave-priority=0", false, false},
		{"is down", behind, "flags=s_down,slave", false, false},
		{"has not answered for 5 s", behind, "last-ok-ping-reply=5001", false, false},
		{"has stalled unnoticed", stalled, "", true, false},
		{"has stalled and ranks last", stalled, "slave-repl-offset=400", false, false},
		{"waits for its copy", "state=wait_bgsave,offset=0", "", false, false},
		{"loads its copy", "state=online,offset=0", "", false, false},
		{"was promoted by another Sentinel", gone, "", true, true},
		{"was killed", gone, "flags=slave,disconnected", false, false},
		{"is the former primary", gone, "master-host=? master-link-status=err", false, false},
		{"has lost its link", gone, broken, true, true},
		{"has lost its link and ranks last", gone, broken + "slave-repl-offset=400", false, false},
		{"has lost its link long ago", gone, broken + "master-link-down-time=11000", false, false},
	} {
		views, p := replication.Views{view("", c.atSentinel)}, primary(c.atPrimary)
		if grant, renewal := views.Lacking(p, false), views.Lacking(p, true); (grant != nil) != c.grant || (renewal != nil) != c.renewal {
			t.Errorf("a replica that %s: a grant waits for %v, and a renewal for %v", c.name, grant, renewal)
		}
		if got := views.AllHaveWrite(p); got != (c.name == "has the write") {
			t.Errorf("a replica that %s: AllHaveWrite is %t", c.name, got)
		}
	}
}

func TestWhichServerIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		other    replication.View
		old, new bool
	}{
		"agrees":                       {view("", ""), false, true},
		"has missed a restart":         {view("runid=zero flags=s_down,master", ""), false, true},
		"has chosen a replica":         {view("", "flags=slave,promoted"), true, true},
		"has promoted it":              {view("config-epoch=1", "flags=slave,promoted"), true, false},
		"has just heard of that":       {view("config-epoch=1 runid=", "runid="), true, true},
		"has asked the former primary": {view("config-epoch=1 runid=", "runid=one"), true, false},
		"knows the new primary's id":   {view("config-epoch=1 runid=three", ""), true, false},
	} {
		views := replication.Views{view("", ""), c.other}
		if a, b := views.Replace(replication.Primary{RunID: "one"}), views.Replace(replication.Primary{RunID: "three"}); a != c.old || b != c.new {
			t.Errorf("if the second Sentinel %s, the old primary is refused: %t, and the new one: %t", name, a, b)
		}
	}
}

func TestNewPrimaryIsRecalled(t *testing.T) {
	views := replication.Views{view("port=3 runid=", "port=1 runid=")}
	views.Recall(replication.Views{view("", "")})
	if views.Replace(replication.Primary{RunID: "three"}) || !views.Replace(replication.Primary{RunID: "one"}) {
		t.Errorf("the primary is %v", views[0].Primary)
	}
}

func TestFailedPromotionStopsNoWork(t *testing.T) {
	if (replication.Views{view("", "flags=slave,promoted")}).Replace(primary("state=online,offset=900100")) {
		t.Error("a replica that has the write counts as promoted")
	}
}

func TestUnheardSentinelMayHavePromotedTheFormerPrimary(t *testing.T) {
	for peer, waits := range map[string]bool{"flags=sentinel": true, "flags=s_down,sentinel": false} {
		v := view("", "master-host=? master-link-status=err")
		v.Peers = []replication.Watched{watched(peer)}
		if lacking := (replication.Views{v}).Lacking(primary(""), false); (lacking != nil) != waits {
			t.Errorf("%s: a grant waits for %v", peer, lacking)
		}
	}
}
