package jobstore

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A scriptArg is an element of ARGV, named as in the Lua source.
type scriptArg struct{ name, value string }

// defaultArgs lists the arguments of each script in order.
var defaultArgs = map[string][]scriptArg{
	"join": {
		{"when", "hourly"}, {"isFirstJoin", "0"}, {"keyTtlMs", "100000"}, {"knownLast", "0"},
		{"recoveryWindowMs", "100000"}, {"missingZonedTick", ""}, {"knownZonedTick", ""}, {"knownStartedMs", "0"},
		{"knownSwitched", ""}, {"knownPause", ""}, {"claimedTrigger", "0"}, {"knownRun", ""}, {"aliveAttemptId", ""},
		{"aliveForMs", "0"}, {"canceledTrigger", "0"}, {"skipsHistory", "0"}, {"knownGap", ""},
	},
	"joblists":   {{"jobsHash", "x"}, {"jobNames", "a b"}, {"maxAgeMs", "100000"}, {"keyTtlMs", "100000"}},
	"reportloss": {{"fence", "7"}, {"kind", "tick"}, {"number", "20"}, {"schedulerId", "x"}, {"keyTtlMs", "100000"}},
	"claim": {
		{"owner", "a.1"}, {"fence", "7"}, {"kind", "tick"}, {"number", "20"}, {"mode", "guarded"},
		{"minIntervalMs", "0"}, {"maxEarlyMs", "10000"}, {"scheduler", "me"}, {"historyLimit", "2"},
		{"keyTtlMs", "100000"}, {"maxLostRuns", "3"}, {"zonedTick", ""}, {"failedFence", ""}, {"previousTick", "0"},
	},
	"finish": {
		{"fence", "7"}, {"kind", "tick"}, {"number", "20"}, {"outcome", "ok"}, {"errorText", ""}, {"isDone", "1"},
		{"historyLimit", "2"}, {"keyTtlMs", "100000"}, {"zonedTick", ""}, {"retryDelayMs", ""},
		{"outputNote", ""}, {"failure", ""}, {"previousTick", "0"},
	},
	"control": {
		{"action", "resume"}, {"details", "{}"}, {"channel", "channel"}, {"job", "job"}, {"keyTtlMs", "100000"},
	},
	"stop": {
		{"kind", "tick"}, {"number", "20"}, {"details", "{}"}, {"note", "by ann"}, {"scheduler", "me"},
		{"channel", "channel"}, {"job", "job"}, {"keyTtlMs", "100000"},
	},
	"look":   {{"count", "1"}, {"offset", "0"}},
	"member": {{"schedulerId", "x"}, {"report", "{}"}, {"reportTtlMs", "100000"}},
}

// argv overrides default arguments by name.
type argv = map[string]string

// A scriptCase is one call of a script.
//
// The job's data is a comma-separated list: the fields of its hash (see lua/state.lua) as FIELD=VALUE in alphabetical
// order, and then its history as >ENTRY, newest first. MS and US stand for the current time in milliseconds and
// microseconds, and MS+2h is two hours later. The owner a.1 holds the lock, unless before has "lock=VALUE".
type scriptCase struct {
	name      string
	before    string
	args      argv
	wantReply string // a prefix of the reply
	want      string // the job's data afterwards
}

const (
	oneHourMs  = "3600000"
	twoHoursMs = "7200000"

	noData         = ""
	unchanged      = "unchanged"
	tickRunning    = "run=7 tick 20 US me,started=MS"
	triggerRunning = "run=7 trigger 20 US me,started=MS"
	tickStopped    = "stop=tick 20 8 {}\nby ann"
	tickFailed     = "cut=7 tick 20 ,ended=7 tick 20 ,outcome=7 tick 20 failed"
	tickEnded      = ">7 tick 20 5 US ok me"
)

const laterTickRunning = "run=7 tick 90000 US me,started=MS"

var (
	afterSkippedTicks = argv{"number": "90000", "previousTick": "60000"}
	lostFailure       = argv{"outcome": "failed", "failure": "5000 6000 me"}
)

var scriptCases = map[string][]scriptCase{
	"join": {
		{name: "new job", wantReply: "[US [", want: "last=MS,new=MS,since=MS,when=hourly"},
		{name: "poll with another When", before: "last=10,when=daily",
			wantReply: "[US [last 10 when daily] 0 daily 10]", want: unchanged},
		{name: "new When", before: "last=10,when=daily", args: argv{"isFirstJoin": "1"},
			want: "last=MS,since=MS,when=hourly"},
		{name: "new When keeps a later tick", before: "last=MS+2h,when=daily", args: argv{"isFirstJoin": "1"},
			want: "last=MS+2h,since=MS,when=hourly"},
		{name: "local time for the last tick", before: "last=10,when=hourly",
			args: argv{"missingZonedTick": "11 10 3"}, want: "last=11,local=11 10 3,when=hourly"},
		{name: "local time for an earlier tick", before: "last=20,when=hourly",
			args: argv{"missingZonedTick": "11 10 3"}, want: unchanged},
		{name: "another When rewinds a zoned tick", before: "last=MS+2h,local=MS+2h MS+1h 3", want: "last=MS+1h"},
		{name: "rewind stops at the present", before: "last=MS+2h,local=MS+2h 10 3", want: "last=MS"},
		{name: "outdated zoned tick is not rewound", before: "last=MS+2h,local=11 10 3", want: "last=MS+2h"},
		{name: "live attempt", before: "last=10,when=hourly",
			args: argv{"aliveAttemptId": "5", "aliveForMs": oneHourMs}, want: "alive=5 MS+1h,last=10,when=hourly"},
		{name: "lost job", args: argv{"knownLast": "10"}, want: "back=MS,last=10,when=hourly"},
		{name: "lost job that seemed new", before: "last=MS,new=MS", args: argv{"knownLast": "10"},
			want: "back=MS,last=10"},
		{name: "lost job that seemed new and has run since", before: "last=MS+1h,new=MS",
			args: argv{"knownLast": "10"}, want: "back=MS,last=MS+1h"},
		{name: "later tick of a new job", before: "last=MS,new=MS", args: argv{"knownLast": "MS+1h"},
			want: "last=MS+1h,new=MS"},
		{name: "later tick of a lost job", before: "back=MS,last=10", args: argv{"knownLast": "20"},
			want: "back=MS,last=20"},
		{name: "earlier tick of a lost job", before: "back=MS,last=20", args: argv{"knownLast": "10"}, want: unchanged},
		{name: "restored snapshot", before: "last=10,run=6 tick 10 5 it,started=10",
			args: argv{"knownLast": "21", "knownZonedTick": "21 20 3", "knownStartedMs": "20"},
			want: "last=21,local=21 20 3,started=20"},
		{name: "zoned tick that was rewound", before: "last=20",
			args: argv{"knownLast": "25", "knownZonedTick": "25 20 3"}, want: unchanged},
		{name: "lost gap", args: argv{"knownLast": "90", "knownGap": "10 90"}, want: "back=MS,gap=10 90,last=90,when=hourly"},
		{name: "snapshot lacks ticks in the gap", before: "gap=10 90,last=90,run=6 tick 10 5 it,started=10",
			args: argv{"knownLast": "90", "knownGap": "30 90", "knownStartedMs": "30"}, want: "gap=30 90,last=90,started=30"},
		{name: "scheduler lacks ticks in the gap", before: "gap=30 90,last=90",
			args: argv{"knownLast": "90", "knownGap": "10 90"}, want: unchanged},
		{name: "scheduler has an earlier gap", before: "gap=30 90,last=90",
			args: argv{"knownLast": "20", "knownGap": "10 20"}, want: unchanged},
		{name: "tick has run in a gap that Redis had lost", before: "last=40",
			args: argv{"knownLast": "90", "knownGap": "10 90"}, want: "gap=40 90,last=90"},
		{name: "gap covers a tick that Redis had lost", before: "gap=10 90,last=90",
			args: argv{"knownLast": "40"}, want: "gap=40 90,last=90"},
		{name: "trigger that has run", before: "last=10,trigger=20 {}", args: argv{"claimedTrigger": "20"},
			want: "last=10"},
		{name: "another trigger", before: "last=10,trigger=19 {}", args: argv{"claimedTrigger": "20"}, want: unchanged},
		{name: "lost pause", before: "last=10", args: argv{"knownSwitched": "5 paused", "knownPause": "{}"},
			want: "last=10,pause={},switched=5 paused"},
		{name: "pause that has ended", before: "last=10,switched=6 resumed",
			args: argv{"knownSwitched": "5 paused", "knownPause": "{}"}, want: unchanged},
		{name: "resumed by an older release", before: "last=10,switched=5 paused",
			args: argv{"knownSwitched": "5 paused", "knownPause": "{}"}, want: "last=10,switched=US resumed"},
		{name: "paused by an older release", before: "last=10,pause={}", args: argv{"knownSwitched": "5 resumed"},
			want: "last=10,pause={},switched=US paused"},
		{name: "resume before a lost pause is restored", before: "last=5,switched=30000 resumed",
			args: argv{"knownLast": "10", "knownSwitched": "5 paused"}, want: "last=30,since=30,switched=30000 resumed"},
		{name: "lost resume", before: "last=10,pause={},switched=5 paused",
			args: argv{"knownSwitched": "30000 resumed"}, want: "last=30,since=30,switched=30000 resumed"},
	},
	"claim": {
		{name: "guarded tick", before: "last=10", wantReply: "[run US]", want: "last=20," + tickRunning},
		{name: "leader's tick", before: "last=10", args: argv{"mode": "leader"},
			wantReply: "[run US]", want: "last=10," + tickRunning},
		{name: "zoned tick", args: argv{"zonedTick": "21 20 3"},
			wantReply: "[run US]", want: "last=21,local=21 20 3," + tickRunning},
		{name: "owner after an in-process handoff", args: argv{"owner": "a.1.3"},
			wantReply: "[run US]", want: "last=20," + tickRunning},
		{name: "another owner", args: argv{"owner": "a.10"}, wantReply: "[lost]", want: unchanged},
		{name: "foreign holder", before: "lock=plain", wantReply: "[lost]", want: noData},
		{name: "duplicate request", before: "last=20,run=7 tick 20 5 me", wantReply: "[run 5]", want: unchanged},
		{name: "tick that is done", before: "last=20", wantReply: "[done]", want: unchanged},
		{name: "tick after skipped ones", before: "last=10", args: afterSkippedTicks,
			wantReply: "[run US]", want: "gap=10 90000,last=90000," + laterTickRunning},
		{name: "tick long after the previous one", before: "last=60000", args: afterSkippedTicks,
			wantReply: "[run US]", want: "last=90000," + laterTickRunning},
		{name: "short gap after a long one", before: "gap=10 900000,last=900000",
			args: argv{"number": "960000", "previousTick": "930000"}, wantReply: "[run US]",
			want: "gap=10 900000,last=960000,run=7 tick 960000 US me,started=MS"},
		{name: "tick in the gap", before: "gap=10 MS+2h,last=MS+2h",
			wantReply: "[run US]", want: "gap=20 MS+2h,last=MS+2h," + tickRunning},
		{name: "tick in a past gap", before: "gap=10 90,last=90", wantReply: "[done]", want: unchanged},
		{name: "tick at the end of the gap", before: "gap=10 MS+2h,last=MS+2h", args: argv{"number": "MS+2h"},
			wantReply: "[done]", want: unchanged},
		{name: "tick in the gap has started", before: "gap=20 MS+2h,last=MS+2h,run=6 tick 20 5 it",
			wantReply: "[done]", want: unchanged},
		{name: "leader's tick in the gap has finished", before: "ended=6 tick 20 ,gap=20 MS+2h,last=MS+2h",
			args: argv{"mode": "leader"}, wantReply: "[done]", want: unchanged},
		{name: "leader's tick in the gap is abandoned",
			before: "cut=5 tick 20 ,gap=20 MS+2h,last=MS+2h,lost=2,run=6 tick 20 5 it", args: argv{"mode": "leader"},
			wantReply: "[done]", want: "gap=20 MS+2h,last=MS+2h,>6 tick 20 5 US lost it"},
		{name: "tick in the gap was paused", before: "gap=10 MS+2h,last=MS+2h,since=25", wantReply: "[done]", want: unchanged},
		{name: "tick in the gap was missed", before: "gap=10 MS+2h,last=MS+2h,missed=20", wantReply: "[done]", want: unchanged},
		{name: "paused job", before: "pause={}", wantReply: "[paused]", want: unchanged},
		{name: "trigger while paused", before: "pause={},trigger=20 {}", args: argv{"kind": "trigger"},
			wantReply: "[run US]", want: "pause={}," + triggerRunning},
		{name: "replaced trigger", before: "trigger=200 {}", args: argv{"kind": "trigger"},
			wantReply: "[done]", want: unchanged},
		{name: "tick ahead of the server", args: argv{"number": "MS+2h"}, wantReply: "[early 2h]", want: unchanged},
		{name: "within the minimum interval", before: "started=MS", args: argv{"minIntervalMs": twoHoursMs},
			wantReply: "[early 2h]", want: unchanged},
		{name: "clock was set back", before: "started=MS+1h", args: argv{"minIntervalMs": twoHoursMs},
			wantReply: "[run US]", want: "last=20," + tickRunning},
		{name: "unfinished run", before: "run=6 tick 20 5 it,>b,>a", args: argv{"mode": "leader"},
			wantReply: "[run US]", want: "lost=1," + tickRunning + ",>6 tick 20 5 US lost it,>b"},
		{name: "third lost run in a row", before: "lost=2,run=6 tick 20 5 it", args: argv{"mode": "leader"},
			wantReply: "[done]", want: "last=20,>6 tick 20 5 US lost it"},
		{name: "retry of a tick", before: "ended=6 tick 20 ,last=30,retry=6 9,started=MS",
			args:      argv{"minIntervalMs": twoHoursMs, "failedFence": "6"},
			wantReply: "[run US]", want: "ended=6 tick 20 ,last=30," + tickRunning},
		{name: "retry of a run that was stopped", before: "ended=6 tick 20 ," + tickStopped,
			args: argv{"failedFence": "6"}, wantReply: "[done]", want: unchanged},
		{name: "run after one that was stopped and lost", before: "run=6 tick 10 5 it,stop=tick 10 8 {}\nby ann",
			wantReply: "[run US]", want: "last=20," + tickRunning + ",>6 tick 10 5 US lost it\nby ann"},
		{name: "retry of a trigger", before: "ended=6 trigger 20 ,trigger=30 {}",
			args:      argv{"kind": "trigger", "failedFence": "6"},
			wantReply: "[run US]", want: "ended=6 trigger 20 ," + triggerRunning + ",trigger=30 {}"},
	},
	"finish": {
		{name: "tick", before: "lost=1,retry=6 9,run=7 tick 20 5 me,>b,>a",
			wantReply: "1", want: "ended=7 tick 20 ,last=20,outcome=7 tick 20 ok," + tickEnded + ",>b"},
		{name: "zoned tick", before: "run=7 tick 20 5 me", args: argv{"zonedTick": "21 20 3"},
			wantReply: "1", want: "ended=7 tick 20 ,last=21,local=21 20 3,outcome=7 tick 20 ok," + tickEnded},
		{name: "tick before the last", before: "last=30,run=7 tick 20 5 me",
			wantReply: "1", want: "ended=7 tick 20 ,last=30,outcome=7 tick 20 ok," + tickEnded},
		{name: "trigger", before: "run=7 trigger 20 5 me", args: argv{"kind": "trigger"},
			wantReply: "1", want: "ended=7 trigger 20 ,outcome=7 trigger 20 ok,>7 trigger 20 5 US ok me"},
		{name: "failure", before: "run=7 tick 20 5 me",
			args:      argv{"outcome": "failed", "errorText": "no disk", "isDone": "0", "retryDelayMs": twoHoursMs},
			wantReply: "1",
			want:      tickFailed + ",retry=7 MS+2h,>7 tick 20 5 US failed me\nno disk"},
		{name: "duplicate request", before: "ended=7 tick 20 ,last=20", wantReply: "1", want: unchanged},
		{name: "failure before the scheduler receives a stop request", before: "run=7 tick 20 5 me," + tickStopped,
			args:      argv{"outcome": "failed", "errorText": "no disk", "isDone": "0", "retryDelayMs": twoHoursMs},
			wantReply: "1",
			want:      tickFailed + "," + tickStopped + ",>7 tick 20 5 US failed me\nby ann; no disk"},
		{name: "superseded run", before: "run=8 tick 20 5 it", wantReply: "0", want: unchanged},
		{name: "superseded run that was reported lost", before: "reported=7 tick 20 x,run=8 tick 20 5 it",
			wantReply: "2", want: unchanged},
		{name: "canceled retry", before: "cut=7 tick 20 ,ended=7 tick 20 ,retry=7 9",
			wantReply: "1", want: "ended=7 tick 20 ,last=20"},
		{name: "interrupted run that Redis has lost", args: argv{"isDone": "0"},
			wantReply: "0", want: "cut=7 tick 20 ,ended=7 tick 20 "},
		{name: "failure that Redis has lost", before: "ended=7 tick 10 ,last=20,started=5", args: lostFailure,
			wantReply: "1", want: "ended=7 tick 20 ,last=20,outcome=7 tick 20 failed,started=5,>7 tick 20 5000 6000 failed me"},
		{name: "failure that is already recorded", before: "ended=7 tick 20 ,last=20", args: lostFailure,
			wantReply: "1", want: unchanged},
		{name: "lost failure before the job is restored", args: lostFailure, wantReply: "0", want: noData},
		{name: "lost failure before a later result", before: "ended=8 trigger 30 ,last=20", args: lostFailure,
			wantReply: "0", want: unchanged},
		{name: "lost failure before a later start", before: "last=30,started=6", args: lostFailure,
			wantReply: "0", want: unchanged},
	},
	"reportloss": {
		{name: "unfinished run", before: "run=7 tick 20 5 it",
			wantReply: "1", want: "reported=7 tick 20 x,run=7 tick 20 5 it"},
		{name: "duplicate request", before: "reported=7 tick 20 x,run=7 tick 20 5 it", wantReply: "1", want: unchanged},
		{name: "second scheduler", before: "reported=7 tick 20 y,run=7 tick 20 5 it", wantReply: "0", want: unchanged},
		{name: "run that has ended since", before: "ended=7 tick 20 ", wantReply: "0", want: unchanged},
	},
	"control": {
		{name: "skipping ticks keeps a pause", before: "last=10,pause={}",
			args: argv{"action": "skip", "details": "20"}, wantReply: "US", want: "last=20,pause={},since=20"},
		{name: "pause", args: argv{"action": "pause"}, wantReply: "US", want: "pause={},switched=US paused"},
		{name: "resume", before: "last=10,pause={}", wantReply: "US", want: "last=MS,since=MS,switched=US resumed"},
		{name: "resume keeps a later tick", before: "last=MS+1h,pause={}",
			wantReply: "US", want: "last=MS+1h,since=MS,switched=US resumed"},
		{name: "resume without a pause", before: "last=10", wantReply: "US", want: "last=10,switched=US resumed"},
		{name: "trigger", before: "trigger=5 {}", args: argv{"action": "trigger"},
			wantReply: "US", want: "trigger=US {}"},
		{name: "forget", before: "last=10,>a", args: argv{"action": "forget"}, wantReply: "US", want: noData},
	},
	"stop": {
		{name: "leader's tick", before: "last=10,run=7 tick 20 5 me",
			wantReply: "asked", want: "last=20,run=7 tick 20 5 me,stop=tick 20 US {}\nby ann"},
		{name: "run of an older release", before: "last=20,run=7 tick 20 5 me,stoppable=7",
			wantReply: "asked", want: "last=20,run=7 tick 20 5 me,stop=tick 20 US {}\nby ann,stoppable=7"},
		{name: "second request", before: "last=20,run=7 tick 20 5 me," + tickStopped,
			args: argv{"note": "by bob"}, wantReply: "asked", want: unchanged},
		{name: "pending retry", before: "ended=7 trigger 20 ,retry=7 9", args: argv{"kind": "trigger"},
			wantReply: "asked", want: "run=7 trigger 20 US me,stop=trigger 20 US {}\nby ann"},
		{name: "run that has ended", before: "ended=7 tick 20 ", wantReply: "over", want: unchanged},
		{name: "another run", before: "run=7 tick 200 5 me", wantReply: "over", want: unchanged},
	},
	"look": {
		{name: "last success", before: "last=2,>8 tick 2 5 6 lost it,>7 tick 1 3 4 ok me",
			wantReply: "[US lk1:a.1:7:8: [last 2] [8 tick 2 5 6 lost it] 7 tick 1 3 4 ok me -1 8 tick 2 5 6 lost it <nil>]",
			want:      unchanged},
		{name: "two runs were handed over", before: "last=1,>9 tick 3 7 8 stopped it,>8 tick 2 5 6 stopped me",
			wantReply: "[US lk1:a.1:7:8: [last 1] [9 tick 3 7 8 stopped it] <nil> -1 <nil> 8 tick 2 5 6 stopped me]",
			want:      unchanged},
		{name: "only attempts have failed",
			before:    ">9 tick 2 7 8 failed it,>8 tick 2 5 6 timeout it,>7 tick 1 3 4 ok me",
			wantReply: "[US lk1:a.1:7:8: [] [9 tick 2 7 8 failed it] 7 tick 1 3 4 ok me -2 <nil> <nil>]",
			want:      unchanged},
		{name: "earlier run has failed", before: ">9 tick 2 7 8 failed it,>7 tick 1 3 4 stopped me",
			wantReply: "[US lk1:a.1:7:8: [] [9 tick 2 7 8 failed it] <nil> -2 7 tick 1 3 4 stopped me <nil>]",
			want:      unchanged},
		{name: "page of runs", before: ">d,>c,>b,>a", args: argv{"count": "2", "offset": "1"},
			wantReply: "[US lk1:a.1:7:8: [] [c b] <nil> -2 <nil> <nil>]", want: unchanged},
	},
	"joblists": {
		{name: "first list", wantReply: "[]", want: "x=US a b"},
		{name: "write keeps only ten outdated lists",
			before:    "a=2 j,b=2 j,c=2 j,d=2 j,e=2 j,f=2 j,g=2 j,h=2 j,i=2 j,j=2 j,z=1 c",
			wantReply: "[]", want: "a=2 j,b=2 j,c=2 j,d=2 j,e=2 j,f=2 j,g=2 j,h=2 j,i=2 j,j=2 j,x=US a b"},
		{name: "read keeps outdated lists", before: "z=1 c", args: argv{"jobsHash": ""},
			wantReply: "[z 1 c]", want: unchanged},
	},
	"member": {
		{name: "heartbeat removes an expired scheduler", before: "z=1 {}",
			wantReply: "[US [x US {}] 0]", want: "x=US {}"},
		{name: "scheduler shuts down", before: "x=1 {}", args: argv{"report": ""}, wantReply: "[US [] 1]", want: noData},
		{name: "reader", before: "z=1 {}", args: argv{"schedulerId": ""}, wantReply: "[US [] 0]", want: unchanged},
	},
}

func TestScriptsReplyAndUpdateState(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for name, cases := range scriptCases {
		for _, c := range cases {
			t.Run(name+"/"+c.name, func(t *testing.T) {
				keys, args := c.setUp(t, server, name, "job")
				c.check(t, server, "job", evalScript(t, server, name, keys, args))
			})
			if batchName, ok := batchScripts[name]; ok {
				t.Run(batchName+"/"+c.name, func(t *testing.T) { checkBatch(t, server, name, c) })
			}
		}
	}
}

// join.lua rereads the state only if it knows that it has changed it.
func TestJoinRepliesWithTheResultingState(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, c := range scriptCases["join"] {
		t.Run(c.name, func(t *testing.T) {
			keys, args := c.setUp(t, server, "join", "job")

			reply := evalScript(t, server, "join", keys, args).([]any)

			assert.SliceEqual(t, script.Texts(reply[1]), script.Texts(server.Do(t, "HGETALL", "jobstate")))
		})
	}
}

func TestPollOfIdleJobsRunsTwoCommandsPerJob(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	idle := scriptCase{before: "last=10,when=hourly,>a", args: argv{"skipsHistory": "1"}}
	const jobs = 5
	var keys, args []string
	for i := range jobs {
		jobKeys, jobArgs := idle.setUp(t, server, "join", strconv.Itoa(i))
		keys = append(keys, jobKeys...)
		args = append(args, jobArgs...)
	}
	countsPerJob := []string{strconv.Itoa(len(keys) / jobs), strconv.Itoa(len(args) / jobs)}
	server.Do(t, "CONFIG", "RESETSTAT")

	evalScript(t, server, "joins", keys, append(countsPerJob, args...))

	stats := server.Do(t, "INFO", "commandstats").(string)
	for command, calls := range map[string]int{"time": 1, "hgetall": jobs, "pexpire": jobs} {
		assert.Contains(t, stats, fmt.Sprintf("cmdstat_%s:calls=%d,", command, calls))
	}
}

func evalScript(t *testing.T, server *redistest.Server, name string, keys, args []string) any {
	t.Helper()
	command := []string{"EVAL", loadScript(name).Source(), strconv.Itoa(len(keys))}
	return server.Do(t, slices.Concat(command, keys, args)...)
}

// check verifies the reply and the job's data after the call.
func (c scriptCase) check(t *testing.T, server *redistest.Server, job string, reply any) {
	if got := symbolizeTimes(fmt.Sprint(reply)); !strings.HasPrefix(got, c.wantReply) {
		t.Errorf("%s: got reply %q, want prefix %q", c.name, got, c.wantReply)
	}

	want := c.want
	if want == unchanged {
		want = c.before
	}
	assert.Equal(t, readJob(t, server, job), want, c.name)
	c.assertNewKeysExpire(t, server, job)
}

func (c scriptCase) assertNewKeysExpire(t *testing.T, server *redistest.Server, job string) {
	const noTTL = -1
	if c.before == "" {
		assert.NotEqual(t, server.Do(t, "TTL", job+"state").(int64), noTTL, "a new state must have a TTL", c.name)
	}
	if !strings.Contains(c.before, ">") {
		assert.NotEqual(t, server.Do(t, "TTL", job+"runs").(int64), noTTL, "a new history must have a TTL", c.name)
	}
}

// setUp stores the initial state of a case in keys that begin with job, and returns the request.
func (c scriptCase) setUp(t *testing.T, server *redistest.Server, name, job string) (keys, args []string) {
	in := func(d time.Duration) string { return fmt.Sprint(time.Now().Add(d).UnixMilli()) }
	times := strings.NewReplacer("MS+2h", in(2*time.Hour), "MS+1h", in(time.Hour), "MS", in(0))

	server.Do(t, "DEL", job+"state", job+"runs")
	server.Do(t, "SET", job+"lock", "lk1:a.1:7:8:")
	for item := range strings.SplitSeq(times.Replace(c.before), ",") {
		switch field, value, isField := strings.Cut(item, "="); {
		case field == "lock":
			server.Do(t, "SET", job+"lock", value)
		case isField:
			server.Do(t, "HSET", job+"state", field, value)
		case item != "":
			server.Do(t, "RPUSH", job+"runs", item[1:])
		}
	}

	keys = []string{job + "state", job + "runs"}
	if name == "claim" || name == "look" {
		keys = slices.Insert(keys, 0, job+"lock")
	}

	for _, arg := range defaultArgs[name] {
		args = append(args, arg.value)
	}
	for argName, value := range c.args {
		i := slices.IndexFunc(defaultArgs[name], func(arg scriptArg) bool { return arg.name == argName })
		require.GreaterOrEqual(t, i, 0, "unknown argument "+argName)
		args[i] = times.Replace(value)
	}
	return keys, args
}

// readJob returns the state of a job in the format of scriptCase.want.
func readJob(t *testing.T, server *redistest.Server, job string) string {
	var items []string
	for pair := range slices.Chunk(script.Texts(server.Do(t, "HGETALL", job+"state")), 2) {
		items = append(items, pair[0]+"="+pair[1])
	}
	slices.Sort(items)

	for _, run := range script.Texts(server.Do(t, "LRANGE", job+"runs", "0", "-1")) {
		items = append(items, ">"+run)
	}
	return symbolizeTimes(strings.Join(items, ","))
}

var longNumber = regexp.MustCompile(`\d{7,}`)

// symbolizeTimes rewrites timestamps and durations in the notation of scriptCase, rounded to hours.
func symbolizeTimes(text string) string {
	const unixMilliDigits, unixMicroDigits = 13, 16
	hours := func(d time.Duration) string { return fmt.Sprintf("%dh", d.Round(time.Hour)/time.Hour) }

	return longNumber.ReplaceAllStringFunc(text, func(digits string) string {
		switch n := number(digits); len(digits) {
		case unixMilliDigits:
			return strings.TrimSuffix("MS+"+hours(time.Until(time.UnixMilli(n))), "+0h")
		case unixMicroDigits:
			return strings.TrimSuffix("US+"+hours(time.Until(time.UnixMicro(n))), "+0h")
		default:
			return hours(time.Duration(n) * time.Millisecond)
		}
	})
}

func TestKeysOfAJobAreInOneSlot(t *testing.T) {
	server := redistest.Start(t, redistest.Args("--cluster-enabled", "yes"))
	slot := func(key string) any { return server.Do(t, "CLUSTER", "KEYSLOT", key) }

	for _, prefix := range []string{"", "lockkeeper:", "{mine}:"} {
		keys := keysOf(prefix, "nightly", "a/report")
		assert.Equal(t, slot(keys.State), slot(keys.Lock), keys)
		assert.Equal(t, slot(keys.Runs), slot(keys.Lock), keys)
	}
}
