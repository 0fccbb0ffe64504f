package config

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// crontabOf reads a good crontab.
func crontabOf(t *testing.T, text string, o Crontab) *Schedule {
	t.Helper()
	if o.Name == "" {
		o.Name = "ann"
	}
	if o.Location == nil {
		o.Location = time.UTC
	}
	s, err := ParseCrontab([]byte(text), "ann", o)
	require.NoError(t, err)
	return s
}

// The rules are those of crontab(5), of Debian's cron 3.0pl1
// (https://manpages.debian.org/bookworm/cron/crontab.5.en.html) and of cronie
// (https://github.com/cronie-crond/cronie/blob/master/man/crontab.5).
func TestCrontab(t *testing.T) {
	s := crontabOf(t, `# comments have lines of their own
  	# also with white space before them
0 1 * * * before

SHELL=/bin/bash
 PATH = /usr/bin:/bin # no comment`+"\t"+`
"A B" = ' in "quotes" '
EMPTY=
LOGNAME=root
MAILTO=ann@example.com
	*/5	8-18/2 1,15 jan-mar  MON-FRI   X=1 report  --all "a  b"
X='last one wins'
X=y
CRON_TZ=Asia/Tokyo
RANDOM_DELAY=45
@daily mail -s "100\%" joe%Joe,%%Where are your kids?%
-0 0 * * 7 date +\%s \\% x\%y\z
`, Crontab{})
	type line struct{ when, command, stdin, env string }
	const env = `PATH=/usr/bin:/bin # no comment|A B= in "quotes" |EMPTY=|MAILTO=ann@example.com`
	want := []line{
		{"cron 0 1 * * * UTC", "/bin/sh -c before", "", ""},
		{"cron */5 8-18/2 1,15 jan-mar MON-FRI UTC", `/bin/bash -c X=1 report  --all "a  b"`, "", "SHELL=/bin/bash|" + env},
		{"cron @daily Asia/Tokyo", `/bin/bash -c mail -s "100%" joe`, "Joe,\n\nWhere are your kids?\n", "SHELL=/bin/bash|" + env + "|X=y|CRON_TZ=Asia/Tokyo|RANDOM_DELAY=45"},
		{"cron 0 0 * * 7 Asia/Tokyo", `/bin/bash -c date +%s \`, " x%y\\z\n", "SHELL=/bin/bash|" + env + "|X=y|CRON_TZ=Asia/Tokyo|RANDOM_DELAY=45"},
	}
	var got []line
	for _, j := range s.Jobs {
		got = append(got, line{j.When.String(), strings.Join(j.Args, " "), j.Stdin, strings.Join(j.Env, "|")})
	}
	assert.SliceEqual(t, got, want)
	assert.Equal(t, s.Jobs[1].Jitter, 0)
	assert.Equal(t, s.Jobs[2].Jitter, 45*time.Minute)
	if len(s.Notes) != 3 || !strings.HasPrefix(s.Notes[1], "ann:10: no mail is sent to ann@example.com; ") {
		t.Errorf("notes %q", s.Notes)
	}
}

// /etc/crontab and the files of /etc/cron.d name a user before each command. These are the lines of Debian.
func TestCrontabWithUsers(t *testing.T) {
	const text = "17 *\t* * *\troot\tcd / && run-parts --report /etc/cron.hourly\n" +
		"25 6\t* * *\troot\ttest -x /usr/sbin/anacron || { cd / && run-parts --report /etc/cron.daily; }\n"
	s := crontabOf(t, text, Crontab{HasUsers: true})
	if j := s.Jobs[0]; j.User != "root" || j.Args[2] != "cd / && run-parts --report /etc/cron.hourly" || s.Notes != nil {
		t.Errorf("got %+v, %q", j, s.Notes)
	}
	if s = crontabOf(t, text, Crontab{User: "ann"}); s.Jobs[0].User != "ann" || len(s.Notes) != 2 || !strings.Contains(s.Notes[0], "add --crontab-users") {
		t.Errorf("without a column for the user: %+v, %q", s.Jobs[0], s.Notes)
	}
}

// The name of a job says which program it runs. It stays when other lines change, and equal lines have several.
func TestCrontabNames(t *testing.T) {
	names := func(text string) (list []string) {
		for _, j := range crontabOf(t, text, Crontab{}).Jobs {
			list = append(list, j.Name)
		}
		return list
	}
	first := names("0 1 * * * /usr/bin/report --password=secret\n0 2 * * * /usr/bin/report --password=secret\n0 1 * * * /usr/bin/report --password=secret\n")
	moved := names("PATH=/bin\n# new\n@daily new\n 0 2 * *   * /usr/bin/report --password=secret\n0 1 * * * /usr/bin/report --password=secret\n")
	if !strings.HasPrefix(first[0], "report-") || first[0] == first[1] || first[2] != first[0]+"-2" || first[0] != moved[2] || first[1] != moved[1] {
		t.Errorf("got %q, and then %q", first, moved)
	}
	for command, want := range map[string]string{
		"cd / && run-parts --report /etc/cron.hourly":                                                             "run-parts",
		"test -x /usr/sbin/anacron || { cd / && run-parts --report /etc/cron.daily; }":                            "run-parts",
		"[ -x /usr/lib/php/sessionclean ] && if [ ! -d /run/systemd/system ]; then /usr/lib/php/sessionclean; fi": "sessionclean",
		`A=1 "$HOME/bin/a b" > /dev/null`:                                                                         "a",
		"sleep 100000":                                                                                            "sleep",
		"cd /tmp && sleep 9":                                                                                      "sleep",
		"{}":                                                                                                      "job",
		"/opt/" + strings.Repeat("x", 200):                                                                        strings.Repeat("x", 40),
		"/usr/bin/сводка":                                                                                         "job",
	} {
		got := names("@daily " + command)[0]
		assert.Equal(t, got[:len(got)-9], want, command, got)
	}
}

// The name of an equal line depends on its variables, and not on its position. Its former name is that of the releases.
func TestCrontabNamesOfEqualLines(t *testing.T) {
	const berlin, tokyo, secret = "CRON_TZ=Europe/Berlin\n@daily x\n", "CRON_TZ=Asia/Tokyo\n@daily x\n", "A=secret\n@daily x\n"
	alone := crontabOf(t, tokyo, Crontab{}).Jobs[0]
	jobs, moved := crontabOf(t, berlin+tokyo+tokyo+secret, Crontab{}).Jobs, crontabOf(t, tokyo+berlin, Crontab{}).Jobs
	assert.Equal(t, jobs[0].Name, moved[1].Name)
	assert.Equal(t, jobs[1].Name, moved[0].Name)
	assert.Equal(t, jobs[2].Name, jobs[1].Name+"-2")
	assert.NotEqual(t, jobs[3].Name, jobs[1].Name)
	for i, number := range []string{"", "-2", "-3", "-4"} {
		if jobs[i].FormerName != alone.Name+number || strings.Contains(fmt.Sprint(*jobs[i].Line), "secret") {
			t.Errorf("line %d: %+v, %+v", i, jobs[i], *jobs[i].Line)
		}
	}
}

// White space at the end of a line does not make another job. The names are those of the release e4841e22bb9a.
func TestCrontabTrailingSpace(t *testing.T) {
	plain := crontabOf(t, "0 3 * * * echo pay", Crontab{}).Jobs[0]
	for _, end := range []string{" ", "\t", "  \t "} {
		j := crontabOf(t, "0 3 * * * echo pay"+end, Crontab{}).Jobs[0]
		assert.Equal(t, j.Name, plain.Name, end)
		assert.Equal(t, j.Detail, plain.Detail, end)
		assert.NotEqual(t, j.FormerName, "", end)
	}
	s := crontabOf(t, "0 3 * * * echo pay \n0 3 * * * echo pay\n0 3 * * * echo pay \n", Crontab{})
	var names []string
	for _, j := range s.Jobs {
		names = append(names, j.Name+" "+j.FormerName)
	}
	if want := []string{"echo-96f6ed74-2 echo-f87714fe", "echo-96f6ed74 ", "echo-96f6ed74-3 echo-f87714fe-2"}; !slices.Equal(names, want) || len(s.Notes) != 2 || !strings.HasPrefix(s.Notes[1], "ann:3: this line has trailing whitespace") {
		t.Errorf("got %q with the notes %q, want %q", names, s.Notes, want)
	}
	if jobs := crontabOf(t, "@daily echo \\ \n@daily cat%a ", Crontab{}).Jobs; jobs[0].Args[2] != `echo \ ` || jobs[1].Stdin != "a \n" {
		t.Errorf("white space that counts is lost: %+v", jobs)
	}
}

// Cron takes all these lines. Each means the same here, or has a note. TestAgainstDebianCron of package
// schedulecmd asks the real program; for cronie the source is
// https://github.com/cronie-crond/cronie/blob/master/src/entry.c.
func TestCrontabTakesWhatCronTakes(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)
	for _, tt := range []struct{ text, job, note string }{
		{"*/60 */24 * * * x", "*/60 */24 * * *: x", ""},
		{"*/90 * * * * x", "*/60 * * * *: x", `1: minute "*/90": a step does not carry over to the next field, so this means only 0`},
		{"0 0 */40 * 1 x", "0 0 */31 * 1: x", `1: day of the month "*/40": a step`},
		{"0-60/7 0 * * * x", "0-56/7 0 * * *: x", ""},
		{"5~5 4 * * wed~wed x", "5 4 * * 3: x", ""},
		{"0 22-2,5 * * * x", "0 5 * * *: x", `1: hour "22-2": cron treats a descending range as empty`},
		{"0 0 9-1,* * 1 x", "0 0 1-31/1 * 1: x", `1: day of the month "9-1": `},
		{"0 0 1 * 5-1 x", "0 0 1 * *: x", `1: day of the week "5-1": `},
		{"0 0 * * 1#2 x", "0 0 * * 1: x", `1: day of the week "1#2": "#2" is ignored`},
		{"0 0 * * FRI-SUN x", "0 0 * * FRI-SUN: x", `1: day of the week "FRI-SUN": this range ends on Sunday here`},
		{"*/5 1-2 * * * x", "*/5 1-2 * * *: x", "1: when the clocks change, "},
		{"*/5 3-23,0,1 * * * x", "*/5 3-23,0,1 * * *: x", ""},
		{"0 0 31 2 * x", "", `1: this line is skipped: no date and time matches "0 0 31 2 *"`},
		{"0 22-2 * * * x", "", "1: this line is skipped: no date"},
		{"@reboot x", "", "1: this line is skipped: @reboot applies to a single host"},
		{"@daily -n \tx -n", "@daily: x -n", ""},
		{`@daily x \\; \y`, `@daily: x \; \y`, `1: each \\ reaches the shell as one backslash`},
		{"# caf\xE9\n@daily caf\xE9", "@daily: caf\xE9", ""},
		{"USER=ann\n@daily x", "@daily: x", "1: USER is set as in Debian's cron"},
		{"A=\"'b'\"\n@daily x", "@daily: x", "1: A keeps everything between its quotes"},
		{"RANDOM_DELAY=x\n@daily x", "@daily: x", "1: RANDOM_DELAY is ignored"},
		{"CRON_TZ=\nCRON_TZ=:Europe/Berlin\n@daily x", "@daily: x", "1: an empty CRON_TZ means UTC here"},
		{"0 0 * * 1 ,5 x", "0 0 * * 1: ,5 x", `1: ",5" looks like part of the last time field`},
		{"0 0 * * 1 , 5 x", "0 0 * * 1: , 5 x", `1: "," looks like part of the last time field`},
		{"0 0 * * * /2 x", "0 0 * * *: /2 x", `1: "/2" looks like part of the last time field`},
		{"@daily tar czf www-$(date +%Y%m%d).tgz", "@daily: tar czf www-$(date +", `1: the command ends at the first %, as in cron, which leaves $( open`},
		{"@daily x `date +%F`", "@daily: x `date +", "leaves ` open"},
		{`@daily x "$(date '+%')"`, `@daily: x "$(date '+`, "leaves ' open"},
		{`@daily x ${A%.gz}`, `@daily: x ${A`, "leaves ${ open"},
		{`@daily x "it's (" \' $(date +\%F) # it's%input`, `@daily: x "it's (" \' $(date +%F) # it's`, ""},
		{"@daily 7z a", "@daily: 7z a", ""},
		{"@daily 2>&1 x", "@daily: 2>&1 x", ""},
		{"@daily mon status", "@daily: mon status", ""},
		{"@daily mail ann", "@daily: mail ann", ""},
		{"@daily www-data php", "@daily: www-data php", "1: www-data looks like a username"},
	} {
		s, job := crontabOf(t, tt.text, Crontab{Location: berlin, Machine: fakeMachine{}}), ""
		for _, j := range s.Jobs {
			job += strings.TrimSuffix(strings.TrimPrefix(j.When.String(), "cron "), " Europe/Berlin") + ": " + j.Args[2]
		}
		notes := strings.Join(s.Notes, "\n")
		assert.Equal(t, job, tt.job, tt.text)
		assert.Equal(t, notes == "", tt.note == "", tt.text)
		assert.Contains(t, notes, tt.note, tt.text)
	}
	env := crontabOf(t, "USER=bob\nLOGNAME=bob\n@daily x", Crontab{}).Jobs[0].Env
	assert.SliceEqual(t, env, []string{"USER=bob"})
}

type fakeMachine struct{}

func (fakeMachine) HasUser(name string) bool {
	return slices.Contains([]string{"root", "www-data", "mail", "sun"}, name)
}

func (fakeMachine) HasProgram(name string, _ []string) bool { return name == "mon" || name == "mail" }

// All machines pick the same value of a random range, also after an upgrade, and lines pick different ones.
func TestCrontabRandomRange(t *testing.T) {
	picked := make(map[string]bool)
	for i := range 200 {
		line := "10~14 ~1 * * * x" + strconv.Itoa(i)
		when := crontabOf(t, line, Crontab{}).Jobs[0].When.String()
		assert.Equal(t, crontabOf(t, "@daily y\n"+line+" ", Crontab{}).Jobs[1].When.String(), when, line)
		picked[when] = true
	}
	for i := range 10 {
		delete(picked, fmt.Sprintf("cron %d %d * * * UTC", 10+i/2, i%2))
		if len(picked) != 9-i {
			t.Fatalf("after %d values in the range, these are left: %v", i+1, picked)
		}
	}
	if got := crontabOf(t, "~ ~ * * * x", Crontab{}).Jobs[0].When.String(); got != "cron 1 1 * * * UTC" {
		t.Errorf("got %s; versions that pick different values run a job twice", got)
	}
}

// A word that belongs to the time, or a missing user, does not become a command or a user.
func TestCrontabFieldCount(t *testing.T) {
	parse := func(text string, hasUsers bool) (*Schedule, error) {
		return ParseCrontab([]byte(text), "ann", Crontab{Name: "ann", Location: time.UTC, HasUsers: hasUsers, Machine: fakeMachine{}})
	}
	for _, extra := range strings.Fields("* */5 ? 0 2027 1-5 1,3 MON MON-FRI mon-fri fri 6L 1#2 L") {
		for _, start := range []string{"0 0 12 * * ", "@daily "} {
			for _, hasUsers := range []bool{false, true} {
				if _, err := parse(start+extra+" root x", hasUsers); err == nil || !strings.Contains(err.Error(), "too many time fields") {
					t.Errorf("%s%s, with users %t: %v", start, extra, hasUsers, err)
				}
			}
		}
	}
	// With seconds first, the first five fields are often no valid time. The error names the cause, and not one of them.
	for _, times := range []string{"*/30 * * * * *", "0 45 3 * * *", "0 0 0 * * *", "0 */20 0-5 * * * *", "0 30 9 ? * MON-FRI", "0 0 18 L * ? 2027", "0 15 10 15 * tue"} {
		for _, hasUsers := range []bool{false, true} {
			_, err := parse(times+" root x", hasUsers)
			if err == nil || !strings.Contains(err.Error(), "no seconds or year") || strings.Contains(err.Error(), "\n") {
				t.Errorf("%s, with users %t: %v", times, hasUsers, err)
			}
		}
	}
	_, err := parse("0 24 * * * mon status", false)
	assert.ErrorContains(t, err, "24 is out of range", "before a program that is named like a day")
	_, err = parse("@daily /usr/bin/report --all", true)
	assert.ErrorContains(t, err, "ann:1:8: expected a username")
	if s, err := parse("@daily sun x\n@daily php artisan", true); err != nil || len(s.Notes) != 1 || !strings.HasPrefix(s.Notes[0], `ann:2: user "php" doesn't exist on this host`) {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestBadCrontab(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"", "1:1: the crontab contains no commands"},
		{"# only this\nA=1\n", "1:1: the crontab contains no commands"},
		{"* * * * *", "1:1: expected NAME=value, or five time fields and a command, such as 30 2 * * * /usr/bin/report"},
		{"\n  schedule: nightly", "2:3: expected NAME=value, or five time fields and a command, such as 30 2 * * * /usr/bin/report"},
		{" 60 * * * * date", `1:2: cron "60 * * * *": minute "60": 60 is out of range; valid values: 0-59, lists, ranges and steps`},
		{"@daily %date", `1:8: the command is empty, because everything after % is standard input; use \% for a literal percent sign`},
		{"@often date", `1:1: cron "@often": unknown shorthand; use @hourly, @daily, @weekly, @monthly or @yearly`},
		{`A="b" # c`, `1:3: A: a quoted value must end at its second "; comments need a line of their own`},
		{"CRON_TZ=Mars/North\n@daily date", `1:9: CRON_TZ: unknown time zone "Mars/North"; use a name such as Europe/Berlin, America/New_York or UTC`},
		{"0~60 * * * * date", `1:1: cron "0~60 * * * *": minute "0~60": a random range must be ascending, within 0~59, and without a step`},
		{"*/60 24 * * * date", `1:6: cron "*/60 24 * * *": hour "24": 24 is out of range; valid values: 0-23, lists, ranges and steps`},
		{"-1 1  1\t13 * date", `1:9: cron "1 1 1 13 *": month "13": 13 is out of range; valid values: 1-12, JAN-DEC, lists, ranges and steps`},
		{"0 0 * * 1/usr/bin/x", `1:9: day of the week "1/usr/bin/x": is a space missing before the command?`},
		{"0 0 * * */usr/bin/x --all", `1:9: day of the week "*/usr/bin/x": is a space missing before the command?`},
		{"1/x * * * * date", `1:1: cron "1/x * * * *": minute "1/x": the step "x" is not a number from 1 to 60; valid values: 0-59, lists, ranges and steps`},
		{"@daily -q date", `1:1: the command begins with "-q"; the only supported option is a single -n before the command, as in cronie`},
		{"@daily -n", `1:1: the command begins with "-n"; the only supported option is a single -n before the command, as in cronie`},
		{"@daily a\x00", "1:9: unexpected NUL byte; save the file as UTF-8"},
	} {
		_, err := ParseCrontab([]byte(tt.text), "ann", Crontab{Name: "ann", Location: time.UTC})
		if err == nil || err.Error() != "ann:"+tt.want {
			t.Errorf("%q: %v, want ann:%s", tt.text, err, tt.want)
		}
	}
	_, err := ParseCrontab([]byte("@daily date"), "ann", Crontab{Name: "a b"})
	require.ErrorContains(t, err, "set the schedule name with --name NAME")
	assert.Contains(t, err.Error(), "such as CRON_TZ=Europe/Berlin")
}

// FuzzParseCrontab: no text makes it panic, and each command becomes a job that a scheduler takes.
func FuzzParseCrontab(f *testing.F) {
	for _, text := range []string{"@daily a%b", "A='b'\n* * * * * c", "-", "-@", "=", "\"\"=1", "@daily \\", "* * * * * %", "1 2 3 4 5 root x", "~,5-1 */99 1#2 * 5-0 -n x "} {
		f.Add([]byte(text), true)
	}
	f.Fuzz(func(t *testing.T, text []byte, hasUsers bool) {
		s, err := ParseCrontab(text, "fuzz", Crontab{Name: "fuzz", Location: time.UTC, HasUsers: hasUsers})
		if err == nil {
			err = trySchedule(s.Name, s.Work(nil)...)
		} else {
			checkPlaces(t, err)
			return
		}
		assert.NoError(t, err, text)
	})
}
