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
)

// usualArgs has the arguments of each script, which a scriptCase changes by their numbers in ARGV.
var usualArgs = map[string][]string{
	"join":       {"hourly", "0", "100000", "0", "100000", "", "", "0", "", "", "0", "", "", "0"},
	"joblists":   {"x", "a b", "100000", "100000"},
	"reportloss": {"7", "tick", "20", "x", "100000"},
	"claim":      {"a.1", "7", "tick", "20", "guarded", "0", "10000", "me", "2", "100000", "3", "", ""},
	"finish":     {"7", "tick", "20", "ok", "", "1", "2", "100000", "", ""},
	"control":    {"resume", "{}", "channel", "job", "100000"},
	"stop":       {"tick", "20", "{}", "by ann", "me", "channel", "job", "100000"},
	"look":       {"1", "0"},
	"member":     {"x", "{}", "100000"},
}

type argv = map[int]string

// A scriptCase is one call of a script. before and after have the fields of its hash in alphabetical order,
// and then the entries of the history, each behind a ">". MS and US are the present, and MS+2h is two hours
// later. The owner a.1 has the lock, unless before has a field "lock" with another value.
type scriptCase struct {
	what   string
	before string
	args   argv
	reply  string // its beginning
	after  string
}

const (
	unchanged   = "unchanged"
	tickRuns    = "run=7 tick 20 US me,started=MS,stoppable=7"
	triggerRuns = "run=7 trigger 20 US me,started=MS,stoppable=7"
	tickStopped = "stop=tick 20 8 {}\nby ann"
	tickEnded   = ">7 tick 20 5 US ok me"
)

var scriptCases = map[string][]scriptCase{
	"join": {
		{"a new job", "", nil, "[US [", "last=MS,new=MS,since=MS,when=hourly"},
		{"another When", "last=10,when=daily", nil, "[US [last 10 when daily] 0 daily 10]", unchanged},
		{"a new When", "last=10,when=daily", argv{2: "1"}, "", "last=MS,since=MS,when=hourly"},
		{"a new When keeps a later tick", "last=MS+2h,when=daily", argv{2: "1"}, "", "last=MS+2h,since=MS,when=hourly"},
		{"a mark for the last tick", "last=10,when=hourly", argv{6: "11 10 3"}, "", "last=11,local=11 10 3,when=hourly"},
		{"a mark for an earlier tick", "last=20,when=hourly", argv{6: "11 10 3"}, "", unchanged},
		{"another When takes the mark back", "last=MS+2h,local=MS+2h MS+1h 3", nil, "", "last=MS+1h"},
		{"but no further than to now", "last=MS+2h,local=MS+2h 10 3", nil, "", "last=MS"},
		{"and not that of an earlier tick", "last=MS+2h,local=11 10 3", nil, "", "last=MS+2h"},
		{"a live attempt", "last=10,when=hourly", argv{13: "5", 14: "3600000"}, "", "alive=5 MS+1h,last=10,when=hourly"},
		{"a lost job", "", argv{4: "10"}, "", "back=MS,last=10,when=hourly"},
		{"a lost job that seemed new", "last=MS,new=MS", argv{4: "10"}, "", "back=MS,last=10"},
		{"and has run since", "last=MS+1h,new=MS", argv{4: "10"}, "", "back=MS,last=MS+1h"},
		{"a later tick of a new job", "last=MS,new=MS", argv{4: "MS+1h"}, "", "last=MS+1h,new=MS"},
		{"a later tick of a lost job", "back=MS,last=10", argv{4: "20"}, "", "back=MS,last=20"},
		{"an earlier one", "back=MS,last=20", argv{4: "10"}, "", unchanged},
		{"a snapshot", "last=10,run=6 tick 10 5 it,started=10", argv{4: "21", 7: "21 20 3", 8: "20"}, "", "last=21,local=21 20 3,started=20"},
		{"a mark that was taken back", "last=20", argv{4: "25", 7: "25 20 3"}, "", unchanged},
		{"a request that has run", "last=10,trigger=20 {}", argv{11: "20"}, "", "last=10"},
		{"another request", "last=10,trigger=19 {}", argv{11: "20"}, "", unchanged},
		{"a lost pause", "last=10", argv{9: "5 paused", 10: "{}"}, "", "last=10,pause={},switched=5 paused"},
		{"a pause that has ended", "last=10,switched=6 resumed", argv{9: "5 paused", 10: "{}"}, "", unchanged},
		{"one that a release has ended", "last=10,switched=5 paused", argv{9: "5 paused", 10: "{}"}, "", "last=10,switched=US resumed"},
		{"the pause of a release", "last=10,pause={}", argv{9: "5 resumed"}, "", "last=10,pause={},switched=US paused"},
		{"a lost end of a pause", "last=10,pause={},switched=5 paused", argv{9: "30000 resumed"}, "", "last=30,since=30,switched=30000 resumed"},
	},
	"claim": {
		{"a guarded tick", "last=10", nil, "[run US]", "last=20," + tickRuns},
		{"a leader's tick", "last=10", argv{5: "leader"}, "[run US]", "last=10," + tickRuns},
		{"a tick with a mark", "", argv{12: "21 20 3"}, "[run US]", "last=21,local=21 20 3," + tickRuns},
		{"a later turn of the owner", "", argv{1: "a.1.3"}, "[run US]", "last=20," + tickRuns},
		{"another owner", "", argv{1: "a.10"}, "[lost]", unchanged},
		{"a foreign holder", "lock=plain", nil, "[lost]", ""},
		{"the same request again", "last=20,run=7 tick 20 5 me", nil, "[run 5]", unchanged},
		{"a tick that is done", "last=20", nil, "[done]", unchanged},
		{"a pause", "pause={}", nil, "[paused]", unchanged},
		{"a trigger in a pause", "pause={},trigger=20 {}", argv{3: "trigger"}, "[run US]", "pause={}," + triggerRuns},
		{"a replaced trigger", "trigger=200 {}", argv{3: "trigger"}, "[done]", unchanged},
		{"a tick ahead of the server", "", argv{4: "MS+2h"}, "[early 2h]", unchanged},
		{"a job that rests", "started=MS", argv{6: "7200000"}, "[early 2h]", unchanged},
		{"a clock that went back", "started=MS+1h", argv{6: "7200000"}, "[run US]", "last=20," + tickRuns},
		{"an unfinished run", "run=6 tick 20 5 it,>b,>a", argv{5: "leader"}, "[run US]", "lost=1," + tickRuns + ",>6 tick 20 5 US lost it,>b"},
		{"the third in a row", "lost=2,run=6 tick 20 5 it", argv{5: "leader"}, "[done]", "last=20,>6 tick 20 5 US lost it"},
		{"the retry of a tick", "ended=6 tick 20 ,last=30,retry=6 9,started=MS", argv{6: "7200000", 13: "6"}, "[run US]", "ended=6 tick 20 ,last=30," + tickRuns},
		{"the retry of a run that was stopped", "ended=6 tick 20 ," + tickStopped, argv{13: "6"}, "[done]", unchanged},
		{"a run after one that was stopped and lost", "run=6 tick 10 5 it,stop=tick 10 8 {}\nby ann", nil, "[run US]", "last=20," + tickRuns + ",>6 tick 10 5 US lost it\nby ann"},
		{"the retry of a trigger", "ended=6 trigger 20 ,trigger=30 {}", argv{3: "trigger", 13: "6"}, "[run US]", "ended=6 trigger 20 ," + triggerRuns + ",trigger=30 {}"},
	},
	"finish": {
		{"a tick", "lost=1,retry=6 9,run=7 tick 20 5 me,>b,>a", nil, "1", "ended=7 tick 20 ,last=20,outcome=7 tick 20 ok," + tickEnded + ",>b"},
		{"a tick with a mark", "run=7 tick 20 5 me", argv{9: "21 20 3"}, "1", "ended=7 tick 20 ,last=21,local=21 20 3,outcome=7 tick 20 ok," + tickEnded},
		{"a tick before the last", "last=30,run=7 tick 20 5 me", nil, "1", "ended=7 tick 20 ,last=30,outcome=7 tick 20 ok," + tickEnded},
		{"a trigger", "run=7 trigger 20 5 me", argv{2: "trigger"}, "1", "ended=7 trigger 20 ,outcome=7 trigger 20 ok,>7 trigger 20 5 US ok me"},
		{"a failure", "run=7 tick 20 5 me", argv{4: "failed", 5: "no disk", 6: "0", 10: "7200000"}, "1", "cut=7 tick 20 ,ended=7 tick 20 ,outcome=7 tick 20 failed,retry=7 MS+2h,>7 tick 20 5 US failed me\nno disk"},
		{"the same request again", "ended=7 tick 20 ,last=20", nil, "1", unchanged},
		{"a failure before the process hears of a stop", "run=7 tick 20 5 me," + tickStopped, argv{4: "failed", 5: "no disk", 6: "0", 10: "7200000"}, "1",
			"cut=7 tick 20 ,ended=7 tick 20 ,outcome=7 tick 20 failed," + tickStopped + ",>7 tick 20 5 US failed me\nby ann; no disk"},
		{"another run has begun", "run=8 tick 20 5 it", nil, "0", unchanged},
		{"and this one was reported", "reported=7 tick 20 x,run=8 tick 20 5 it", nil, "2", unchanged},
		{"a retry is called off", "cut=7 tick 20 ,ended=7 tick 20 ,retry=7 9", nil, "1", "ended=7 tick 20 ,last=20"},
		{"a run that was cut short and forgotten", "", argv{6: "0"}, "0", "cut=7 tick 20 ,ended=7 tick 20 "},
	},
	"reportloss": {
		{"a run without an end", "run=7 tick 20 5 it", nil, "1", "reported=7 tick 20 x,run=7 tick 20 5 it"},
		{"the same request again", "reported=7 tick 20 x,run=7 tick 20 5 it", nil, "1", unchanged},
		{"a second process", "reported=7 tick 20 y,run=7 tick 20 5 it", nil, "0", unchanged},
		{"a run that has ended since", "ended=7 tick 20 ", nil, "0", unchanged},
	},
	"control": {
		{"skipping ticks keeps a pause", "last=10,pause={}", argv{1: "skip", 2: "20"}, "US", "last=20,pause={},since=20"},
		{"pause", "", argv{1: "pause"}, "US", "pause={},switched=US paused"},
		{"resume", "last=10,pause={}", nil, "US", "last=MS,since=MS,switched=US resumed"},
		{"resume keeps a later tick", "last=MS+1h,pause={}", nil, "US", "last=MS+1h,since=MS,switched=US resumed"},
		{"resume without a pause", "last=10", nil, "US", "last=10,switched=US resumed"},
		{"trigger", "trigger=5 {}", argv{1: "trigger"}, "US", "trigger=US {}"},
		{"forget", "last=10,>a", argv{1: "forget"}, "US", ""},
	},
	"stop": {
		{"a leader's tick", "last=10,run=7 tick 20 5 me,stoppable=7", nil, "asked", "last=20,run=7 tick 20 5 me,stop=tick 20 US {}\nby ann,stoppable=7"},
		{"a second request", "last=20,run=7 tick 20 5 me," + tickStopped + ",stoppable=7", argv{4: "by bob"}, "asked", unchanged},
		{"a planned retry", "ended=7 trigger 20 ,retry=7 9,stoppable=7", argv{1: "trigger"}, "asked", "run=7 trigger 20 US me,stop=trigger 20 US {}\nby ann,stoppable=7"},
		{"a run that has ended", "ended=7 tick 20 ,stoppable=7", nil, "over", unchanged},
		{"another run", "run=7 tick 200 5 me,stoppable=7", nil, "over", unchanged},
		{"a run of a release", "run=7 tick 20 5 me,stoppable=6", nil, "deaf", unchanged},
	},
	"look": {
		{"the last success", "last=2,>8 tick 2 5 6 lost it,>7 tick 1 3 4 ok me", nil, "[US lk1:a.1:7:8: [last 2] [8 tick 2 5 6 lost it] 7 tick 1 3 4 ok me -1 8 tick 2 5 6 lost it <nil>]", unchanged},
		{"two runs were handed over", "last=1,>9 tick 3 7 8 stopped it,>8 tick 2 5 6 stopped me", nil, "[US lk1:a.1:7:8: [last 1] [9 tick 3 7 8 stopped it] <nil> -1 <nil> 8 tick 2 5 6 stopped me]", unchanged},
		{"only attempts have failed", ">9 tick 2 7 8 failed it,>8 tick 2 5 6 timeout it,>7 tick 1 3 4 ok me", nil, "[US lk1:a.1:7:8: [] [9 tick 2 7 8 failed it] 7 tick 1 3 4 ok me -2 <nil> <nil>]", unchanged},
		{"an earlier run has failed", ">9 tick 2 7 8 failed it,>7 tick 1 3 4 stopped me", nil, "[US lk1:a.1:7:8: [] [9 tick 2 7 8 failed it] <nil> -2 7 tick 1 3 4 stopped me <nil>]", unchanged},
		{"a page of runs", ">d,>c,>b,>a", argv{1: "2", 2: "1"}, "[US lk1:a.1:7:8: [] [c b] <nil> -2 <nil> <nil>]", unchanged},
	},
	"joblists": {
		{"the first list", "", nil, "[]", "x=US a b"},
		{"a write keeps only ten outdated lists", "a=2 j,b=2 j,c=2 j,d=2 j,e=2 j,f=2 j,g=2 j,h=2 j,i=2 j,j=2 j,z=1 c", nil, "[]",
			"a=2 j,b=2 j,c=2 j,d=2 j,e=2 j,f=2 j,g=2 j,h=2 j,i=2 j,j=2 j,x=US a b"},
		{"a read keeps them", "z=1 c", argv{1: ""}, "[z 1 c]", unchanged},
	},
	"member": {
		{"a new process beside a dead one", "z=1 {}", nil, "[US [x US {}] 0]", "x=US {}"},
		{"a process leaves", "x=1 {}", argv{2: ""}, "[US [] 1]", ""},
		{"a reader", "z=1 {}", argv{1: ""}, "[US [] 0]", unchanged},
	},
}

// Each script does on a real server what its head says, also in its form for several jobs.
func TestScripts(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for name, cases := range scriptCases {
		for _, form := range strings.Fields(name + " " + plurals[name]) {
			for _, c := range cases {
				if c.after == unchanged {
					c.after = c.before
				}
				if reply, after := c.run(t, server, name, form); !strings.HasPrefix(reply, c.reply) || after != c.after {
					t.Errorf("%s, %s:\ngot  %s and %q\nwant %s and %q", form, c.what, reply, after, c.reply, c.after)
				}
			}
		}
	}
}

// run sets a case up, and returns the reply and the data after the call.
func (c scriptCase) run(t *testing.T, server *redistest.Server, name, form string) (reply, after string) {
	keys, args := c.setUp(t, server, name, "")
	if form != name {
		args = slices.Insert(args, 0, strconv.Itoa(len(keys)), strconv.Itoa(len(args)))
	}
	got := server.Do(t, slices.Concat([]string{"EVAL", loadScript(form).Source(), strconv.Itoa(len(keys))}, keys, args)...)
	if form != name {
		got = got.([]any)[0]
	}
	if (c.before == "" && server.Do(t, "TTL", "state") == int64(-1)) || (!strings.Contains(c.before, ">") && server.Do(t, "TTL", "runs") == int64(-1)) {
		t.Errorf("%s, %s: a new key has no TTL", form, c.what)
	}
	return nameTimes(fmt.Sprint(got)), readJob(t, server, "")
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
	args = slices.Clone(usualArgs[name])
	if name == "claim" || name == "look" {
		keys = slices.Insert(keys, 0, job+"lock")
	}
	for i, arg := range c.args {
		args[i-1] = times.Replace(arg)
	}
	return keys, args
}

// readJob returns the state of a job in the format of scriptCase.after.
func readJob(t *testing.T, server *redistest.Server, job string) string {
	var items []string
	for pair := range slices.Chunk(script.Texts(server.Do(t, "HGETALL", job+"state")), 2) {
		items = append(items, pair[0]+"="+pair[1])
	}
	slices.Sort(items)
	for _, run := range script.Texts(server.Do(t, "LRANGE", job+"runs", "0", "-1")) {
		items = append(items, ">"+run)
	}
	return nameTimes(strings.Join(items, ","))
}

// nameTimes writes the times and durations in a text as a scriptCase does, rounded to hours.
func nameTimes(text string) string {
	return regexp.MustCompile(`\d{7,}`).ReplaceAllStringFunc(text, func(digits string) string {
		n := number(digits)
		base, d := "", time.Duration(n)*time.Millisecond
		switch len(digits) {
		case 13:
			base, d = "MS+", time.Until(time.UnixMilli(n))
		case 16:
			base, d = "US+", time.Until(time.UnixMicro(n))
		}
		return strings.TrimSuffix(fmt.Sprintf("%s%dh", base, d.Round(time.Hour)/time.Hour), "+0h")
	})
}

// All keys of a job are in one cluster slot.
func TestKeysOfAJobAreInOneSlot(t *testing.T) {
	server := redistest.Start(t, redistest.Args("--cluster-enabled", "yes"))
	for _, prefix := range []string{"", "lockkeeper:", "{mine}:"} {
		k := keysOf(prefix, "nightly", "a/report")
		var slots []any
		for _, key := range []string{k.Lock, k.State, k.Runs} {
			slots = append(slots, server.Do(t, "CLUSTER", "KEYSLOT", key))
		}
		assert.Equal(t, slots[0], slots[1], k)
		assert.Equal(t, slots[1], slots[2], k)
	}
}

// plurals are the scripts for several jobs.
var plurals = map[string]string{"join": "joins", "claim": "claims", "finish": "finishes", "look": "looks"}
