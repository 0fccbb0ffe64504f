package config

import (
	"cmp"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/zonetest"
)

// mustParseCrontab parses a valid crontab, by default named "ann" and in UTC.
func mustParseCrontab(t *testing.T, text string, opts Crontab) *Schedule {
	t.Helper()
	opts.Name = cmp.Or(opts.Name, "ann")
	opts.Location = cmp.Or(opts.Location, time.UTC)

	s, err := ParseCrontab([]byte(text), "ann", opts)
	require.NoError(t, err)
	return s
}

func assertPrefix(t *testing.T, got, prefix string) {
	t.Helper()
	if !strings.HasPrefix(got, prefix) {
		t.Errorf("got %q, want it to start with %q", got, prefix)
	}
}

// The rules are those of crontab(5), of Debian's cron 3.0pl1
// (https://manpages.debian.org/bookworm/cron/crontab.5.en.html) and of cronie
// (https://github.com/cronie-crond/cronie/blob/master/man/crontab.5).
func TestCrontabFollowsCronSyntax(t *testing.T) {
	s := mustParseCrontab(t, `# comments have lines of their own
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
		{when: "cron 0 1 * * * UTC", command: "/bin/sh -c before"},
		{when: "cron */5 8-18/2 1,15 jan-mar MON-FRI UTC", command: `/bin/bash -c X=1 report  --all "a  b"`,
			env: "SHELL=/bin/bash|" + env},
		{when: "cron @daily Asia/Tokyo", command: `/bin/bash -c mail -s "100%" joe`,
			stdin: "Joe,\n\nWhere are your kids?\n",
			env:   "SHELL=/bin/bash|" + env + "|X=y|CRON_TZ=Asia/Tokyo|RANDOM_DELAY=45"},
		{when: "cron 0 0 * * 7 Asia/Tokyo", command: `/bin/bash -c date +%s \`, stdin: " x%y\\z\n",
			env: "SHELL=/bin/bash|" + env + "|X=y|CRON_TZ=Asia/Tokyo|RANDOM_DELAY=45"},
	}

	var got []line
	for _, job := range s.Jobs {
		got = append(got, line{job.When.String(), strings.Join(job.Args, " "), job.Stdin, strings.Join(job.Env, "|")})
	}
	assert.SliceEqual(t, got, want)
	assert.Equal(t, s.Jobs[1].Jitter, 0)
	assert.Equal(t, s.Jobs[2].Jitter, 45*time.Minute)
	require.Len(t, s.Notes, 3)
	assertPrefix(t, s.Notes[1], "ann:10: no mail is sent to ann@example.com; ")
}

// /etc/crontab and the files of /etc/cron.d name a user before each command. These lines are Debian's.
func TestCrontabWithUsers(t *testing.T) {
	const text = "17 *\t* * *\troot\tcd / && run-parts --report /etc/cron.hourly\n" +
		"25 6\t* * *\troot\ttest -x /usr/sbin/anacron || { cd / && run-parts --report /etc/cron.daily; }\n"

	s := mustParseCrontab(t, text, Crontab{HasUsers: true})
	assert.Equal(t, s.Jobs[0].User, "root")
	assert.Equal(t, s.Jobs[0].Args[2], "cd / && run-parts --report /etc/cron.hourly")
	assert.True(t, s.Notes == nil, "there must be no notes", s.Notes)

	// Read as a personal crontab, each line gets a note.
	s = mustParseCrontab(t, text, Crontab{User: "ann"})
	assert.Equal(t, s.Jobs[0].User, "ann")
	require.Len(t, s.Notes, 2)
	assert.Contains(t, s.Notes[0], "add --crontab-users")
}

// A job is named after its program. The name survives changes to other lines, and identical lines are numbered.
func TestCrontabJobNamesAreStable(t *testing.T) {
	names := func(text string) (list []string) {
		for _, job := range mustParseCrontab(t, text, Crontab{}).Jobs {
			list = append(list, job.Name)
		}
		return list
	}
	const report = " /usr/bin/report --password=secret\n"

	first := names("0 1 * * *" + report + "0 2 * * *" + report + "0 1 * * *" + report)
	moved := names("PATH=/bin\n# new\n@daily new\n 0 2 * *   *" + report + "0 1 * * *" + report)

	assertPrefix(t, first[0], "report-")
	assert.NotEqual(t, first[1], first[0])
	assert.Equal(t, first[2], first[0]+"-2")
	assert.Equal(t, moved[2], first[0])
	assert.Equal(t, moved[1], first[1])

	const hashLength = len("-96f6ed74")
	const clean = "/usr/lib/php/sessionclean"
	for _, tt := range []struct{ command, want string }{
		{"cd / && run-parts --report /etc/cron.hourly", "run-parts"},
		{"test -x /usr/sbin/anacron || { cd / && run-parts --report /etc/cron.daily; }", "run-parts"},
		{"[ -x " + clean + " ] && if [ ! -d /run/systemd/system ]; then " + clean + "; fi", "sessionclean"},
		{`A=1 "$HOME/bin/a b" > /dev/null`, "a"},
		{"sleep 100000", "sleep"},
		{"cd /tmp && sleep 9", "sleep"},
		{"{}", "job"},
		{"/opt/" + strings.Repeat("x", 200), strings.Repeat("x", 40)},
		{"/usr/bin/сводка", "job"},
	} {
		got := names("@daily " + tt.command)[0]
		assert.Equal(t, got[:len(got)-hashLength], tt.want, tt.command)
	}
}

// BaseName must not change, because existing jobs are found by it.
func TestCrontabNamesNoJobAfterValue(t *testing.T) {
	for name, tt := range map[string]struct {
		command, program string
		isValue          bool
	}{
		"quoted semicolon":   {command: `PGPASSWORD='ab;SECRET' psql`, program: "SECRET", isValue: true},
		"quoted space":       {command: `AUTH="Bearer SECRET" sync`, program: "SECRET", isValue: true},
		"quoted parenthesis": {command: `cd / && A=1 B='a(SECRET' psql`, program: "SECRET", isValue: true},
		"escaped semicolon":  {command: `A=ab\;SECRET psql`, program: "SECRET", isValue: true},
		"escaped space":      {command: `A=ab\ SECRET psql`, program: "SECRET", isValue: true},
		"unquoted brace":     {command: `A=ab{SECRET} psql`, program: "SECRET", isValue: true},
		"export":             {command: `export A='ab&&SECRET'; psql`, program: "SECRET", isValue: true},
		"default value":      {command: `A=${B:-SECRET} psql`, program: "B-SECRET", isValue: true},
		"repeated word":      {command: `A=SECRET B='ab;SECRET' psql`, program: "SECRET", isValue: true},

		"plain value":          {command: `A='SECRET' psql`, program: "psql"},
		"final semicolon":      {command: `A='SECRET;' psql`, program: "job"},
		"argument":             {command: `psql 'ab;SECRET'`, program: "psql"},
		"quoted program":       {command: `"/opt/bin/psql" -l`, program: "psql"},
		"variable":             {command: `A=${HOME} psql`, program: "HOME"},
		"command substitution": {command: `A="$(cat /run/SECRET)" psql`, program: "cat"},
		"command group":        {command: `cd /a\ b && { psql; }`, program: "psql"},
	} {
		t.Run(name, func(t *testing.T) {
			entry := "@daily " + tt.command + "\n"
			s := mustParseCrontab(t, entry+entry, Crontab{})
			variants := mustParseCrontab(t, entry+"V=1\n"+entry, Crontab{})

			assertPrefix(t, s.Jobs[0].Line.BaseName, tt.program+"-")
			assert.Equal(t, s.Jobs[1].Name, s.Jobs[0].Name+"-2")
			want := tt.program
			if tt.isValue {
				want = "job"
			}
			for _, job := range slices.Concat(s.Jobs, variants.Jobs) {
				assertPrefix(t, job.Name, want+"-")
				assert.NotContains(t, job.FormerName, "SECRET")
			}
		})
	}
}

// Identical lines are told apart by their variables, not their position. FormerName is the name in earlier releases.
func TestCrontabNamesIdenticalLinesByVariables(t *testing.T) {
	const berlin = "CRON_TZ=Europe/Berlin\n@daily x\n"
	const tokyo = "CRON_TZ=Asia/Tokyo\n@daily x\n"
	const secret = "A=secret\n@daily x\n"

	alone := mustParseCrontab(t, tokyo, Crontab{}).Jobs[0]
	jobs := mustParseCrontab(t, berlin+tokyo+tokyo+secret, Crontab{}).Jobs
	moved := mustParseCrontab(t, tokyo+berlin, Crontab{}).Jobs

	assert.Equal(t, jobs[0].Name, moved[1].Name)
	assert.Equal(t, jobs[1].Name, moved[0].Name)
	assert.Equal(t, jobs[2].Name, jobs[1].Name+"-2")
	assert.NotEqual(t, jobs[3].Name, jobs[1].Name)
	for i, number := range []string{"", "-2", "-3", "-4"} {
		assert.Equal(t, jobs[i].FormerName, alone.Name+number)
		assert.NotContains(t, fmt.Sprint(*jobs[i].Line), "secret")
	}
}

// The expected names come from release e4841e22bb9a.
func TestCrontabNamesIgnoreTrailingWhitespace(t *testing.T) {
	plain := mustParseCrontab(t, "0 3 * * * echo pay", Crontab{}).Jobs[0]
	for _, end := range []string{" ", "\t", "  \t "} {
		job := mustParseCrontab(t, "0 3 * * * echo pay"+end, Crontab{}).Jobs[0]
		assert.Equal(t, job.Name, plain.Name, strconv.Quote(end))
		assert.Equal(t, job.Detail, plain.Detail, strconv.Quote(end))
		assert.NotEqual(t, job.FormerName, "", strconv.Quote(end))
	}

	s := mustParseCrontab(t, "0 3 * * * echo pay \n0 3 * * * echo pay\n0 3 * * * echo pay \n", Crontab{})
	var names []string
	for _, job := range s.Jobs {
		names = append(names, job.Name+" "+job.FormerName)
	}
	want := []string{"echo-96f6ed74-2 echo-f87714fe", "echo-96f6ed74 ", "echo-96f6ed74-3 echo-f87714fe-2"}
	assert.SliceEqual(t, names, want)
	assert.Len(t, s.Notes, 0)

	// Significant whitespace is kept.
	jobs := mustParseCrontab(t, "@daily echo \\ \n@daily cat%a ", Crontab{}).Jobs
	assert.Equal(t, jobs[0].Args[2], `echo \ `)
	assert.Equal(t, jobs[1].Stdin, "a \n")
}

// Cron accepts all of these lines. Each either means the same here or gets a note. Package schedulecmd tests against
// Debian's real cron; for cronie, the source is
// https://github.com/cronie-crond/cronie/blob/master/src/entry.c.
func TestCrontabNotesClockChangeAroundLeapYear(t *testing.T) {
	berlin := zonetest.Embedded(t, "Europe/Berlin")
	for name, now := range map[string]time.Time{
		"a year before its end": time.Date(2028, 1, 15, 0, 0, 0, 0, time.UTC),
		"after its last change": time.Date(2028, 11, 15, 0, 0, 0, 0, time.UTC),
		"on its last day":       time.Date(2028, 12, 31, 12, 0, 0, 0, time.UTC),
		"after 2038":            time.Date(2040, 11, 15, 0, 0, 0, 0, time.UTC),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Until(now))

				s := mustParseCrontab(t, "*/5 9 * * * x\n*/5 2 * * * x", Crontab{Location: berlin})

				require.Len(t, s.Notes, 1)
				assertPrefix(t, s.Notes[0], "ann:2: when the clocks change")
			})
		})
	}
}

func TestCrontabAcceptsWhatCronAccepts(t *testing.T) {
	berlin, err := time.LoadLocation("Europe/Berlin")
	require.NoError(t, err)

	for _, tt := range []struct{ text, job, note string }{
		{text: "*/60 */24 * * * x", job: "*/60 */24 * * *: x"},
		{text: "*/90 * * * * x", job: "*/60 * * * *: x",
			note: `1: minute "*/90": a step does not carry over to the next field, so this means only 0`},
		{text: "0 0 */40 * 1 x", job: "0 0 */31 * 1: x", note: `1: day of the month "*/40": a step`},
		{text: "0-60/7 0 * * * x", job: "0-56/7 0 * * *: x"},
		{text: "5~5 4 * * wed~wed x", job: "5 4 * * 3: x"},
		{text: "0 22-2,5 * * * x", job: "0 5 * * *: x",
			note: `1: hour "22-2": cron treats a descending range as empty`},
		{text: "0 0 9-1,* * 1 x", job: "0 0 1-31/1 * 1: x", note: `1: day of the month "9-1": `},
		{text: "0 0 1 * 5-1 x", job: "0 0 1 * *: x", note: `1: day of the week "5-1": `},
		{text: "0 0 * * 1#2 x", job: "0 0 * * 1: x", note: `1: day of the week "1#2": "#2" is ignored`},
		{text: "0 0 * * FRI-SUN x", job: "0 0 * * FRI-SUN: x",
			note: `1: day of the week "FRI-SUN": this range ends on Sunday here`},
		{text: "*/5 1-2 * * * x", job: "*/5 1-2 * * *: x", note: "1: when the clocks change, "},
		{text: "*/5 3-23,0,1 * * * x", job: "*/5 3-23,0,1 * * *: x"},
		{text: "0 0 31 2 * x", note: `1: this line is skipped: no date and time matches "0 0 31 2 *"`},
		{text: "0 22-2 * * * x", note: "1: this line is skipped: no date"},
		{text: "@reboot x", note: "1: this line is skipped: @reboot applies to a single host"},
		{text: "@daily -n \tx -n", job: "@daily: x -n"},
		{text: `@daily x \\; \y`, job: `@daily: x \; \y`, note: `1: each \\ reaches the shell as one backslash`},
		{text: "# caf\xE9\n@daily caf\xE9", job: "@daily: caf\xE9"},
		{text: "USER=ann\n@daily x", job: "@daily: x", note: "1: USER is set as in Debian's cron"},
		{text: "A=\"'b'\"\n@daily x", job: "@daily: x", note: "1: A keeps everything between its quotes"},
		{text: "RANDOM_DELAY=x\n@daily x", job: "@daily: x", note: "1: RANDOM_DELAY is ignored"},
		{text: "CRON_TZ=\nCRON_TZ=:Europe/Berlin\n@daily x", job: "@daily: x",
			note: "1: an empty CRON_TZ means UTC here"},
		{text: "0 0 * * 1 ,5 x", job: "0 0 * * 1: ,5 x", note: `1: ",5" looks like part of the last time field`},
		{text: "0 0 * * 1 , 5 x", job: "0 0 * * 1: , 5 x", note: `1: "," looks like part of the last time field`},
		{text: "0 0 * * * /2 x", job: "0 0 * * *: /2 x", note: `1: "/2" looks like part of the last time field`},
		{text: `@daily x "it's (" \' $(date +\%F) # it's%input`, job: `@daily: x "it's (" \' $(date +%F) # it's`},
		{text: "@daily 7z a", job: "@daily: 7z a"},
		{text: "@daily 2>&1 x", job: "@daily: 2>&1 x"},
		{text: "@daily mon status", job: "@daily: mon status"},
		{text: "@daily mail ann", job: "@daily: mail ann"},
		{text: "@daily www-data php", job: "@daily: www-data php", note: "1: www-data looks like a username"},
	} {
		t.Run(tt.text, func(t *testing.T) {
			s := mustParseCrontab(t, tt.text, Crontab{Location: berlin, Machine: fakeMachine{}})

			var got string
			for _, job := range s.Jobs {
				when := strings.TrimSuffix(strings.TrimPrefix(job.When.String(), "cron "), " Europe/Berlin")
				got += when + ": " + job.Args[2]
			}
			assert.Equal(t, got, tt.job)
			assert.Contains(t, strings.Join(s.Notes, "\n"), tt.note)
			if tt.note == "" {
				assert.Len(t, s.Notes, 0)
			}
		})
	}

	env := mustParseCrontab(t, "USER=bob\nLOGNAME=bob\n@daily x", Crontab{}).Jobs[0].Env
	assert.SliceEqual(t, env, []string{"USER=bob"})
}

type fakeMachine struct{}

func (fakeMachine) HasUser(name string) bool {
	return slices.Contains([]string{"root", "www-data", "mail", "sun"}, name)
}

func (fakeMachine) HasProgram(name string, _ []string) bool { return name == "mon" || name == "mail" }

// Every host and version picks the same value from a random range, but different lines pick different values.
func TestCrontabRandomRangeIsDeterministic(t *testing.T) {
	picked := make(map[string]bool)
	for i := range 200 {
		line := "10~14 ~1 * * * x" + strconv.Itoa(i)
		when := mustParseCrontab(t, line, Crontab{}).Jobs[0].When.String()
		assert.Equal(t, mustParseCrontab(t, "@daily y\n"+line+" ", Crontab{}).Jobs[1].When.String(), when, line)
		picked[when] = true
	}

	var wholeRange []string
	for minute := 10; minute <= 14; minute++ {
		for hour := range 2 {
			wholeRange = append(wholeRange, fmt.Sprintf("cron %d %d * * * UTC", minute, hour))
		}
	}
	assert.SliceEqual(t, slices.Sorted(maps.Keys(picked)), wholeRange)

	got := mustParseCrontab(t, "~ ~ * * * x", Crontab{}).Jobs[0].When.String()
	assert.Equal(t, got, "cron 1 1 * * * UTC", "versions that pick different values would run a job twice")
}

// An extra time field must not be read as a command or a user, nor a command as a missing user.
func TestCrontabRejectsWrongFieldCount(t *testing.T) {
	const withUsers, withoutUsers = true, false
	parse := func(text string, hasUsers bool) (*Schedule, error) {
		opts := Crontab{Name: "ann", Location: time.UTC, HasUsers: hasUsers, Machine: fakeMachine{}}
		return ParseCrontab([]byte(text), "ann", opts)
	}

	for name, hasUsers := range map[string]bool{"with users": withUsers, "without users": withoutUsers} {
		t.Run(name, func(t *testing.T) {
			for _, extra := range []string{
				"*", "*/5", "?", "0", "2027", "1-5", "1,3", "MON", "MON-FRI", "mon-fri", "fri", "6L", "1#2", "L",
			} {
				for _, start := range []string{"0 0 12 * * ", "@daily "} {
					_, err := parse(start+extra+" root x", hasUsers)
					assert.ErrorContains(t, err, "too many time fields", start+extra)
				}
			}

			// With a leading seconds field, the first five are often invalid. The error must name only the cause.
			for _, times := range []string{
				"*/30 * * * * *", "0 45 3 * * *", "0 0 0 * * *", "0 */20 0-5 * * * *", "0 30 9 ? * MON-FRI",
				"0 0 18 L * ? 2027", "0 15 10 15 * tue",
			} {
				_, err := parse(times+" root x", hasUsers)
				require.ErrorContains(t, err, "no seconds or year", times)
				assert.NotContains(t, err.Error(), "\n", times)
			}
		})
	}

	_, err := parse("0 24 * * * mon status", withoutUsers)
	assert.ErrorContains(t, err, "24 is out of range", "mon is a program here, not a day")

	_, err = parse("@daily /usr/bin/report --all", withUsers)
	assert.ErrorContains(t, err, "ann:1:8: expected a username")

	s, err := parse("@daily sun x\n@daily php artisan", withUsers)
	require.NoError(t, err)
	require.Len(t, s.Notes, 1)
	assertPrefix(t, s.Notes[0], `ann:2: user "php" doesn't exist on this host`)
}

func TestCrontabReportsErrors(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{text: "", want: "1:1: the crontab contains no commands"},
		{text: "# only this\nA=1\n", want: "1:1: the crontab contains no commands"},
		{text: "* * * * *",
			want: "1:1: expected NAME=value, or five time fields and a command, such as 30 2 * * * /usr/bin/report"},
		{text: "\n  schedule: nightly",
			want: "2:3: expected NAME=value, or five time fields and a command, such as 30 2 * * * /usr/bin/report"},
		{text: " 60 * * * * date",
			want: `1:2: cron "60 * * * *": minute "60": 60 is out of range; valid values: 0-59, lists, ranges and steps`},
		{text: "@often date",
			want: `1:1: cron "@often": unknown shorthand; use @hourly, @daily, @weekly, @monthly or @yearly`},
		{text: `A="b" # c`, want: `1:3: A: a quoted value must end at its second "; comments need a line of their own`},
		{text: "CRON_TZ=Mars/North\n@daily date",
			want: `1:9: CRON_TZ: unknown time zone "Mars/North"; ` +
				`use a name such as Europe/Berlin, America/New_York or UTC`},
		{text: "0~60 * * * * date",
			want: `1:1: cron "0~60 * * * *": minute "0~60": a random range must be ascending, within 0~59, ` +
				`and without a step`},
		{text: "*/60 24 * * * date",
			want: `1:6: cron "*/60 24 * * *": hour "24": 24 is out of range; valid values: 0-23, lists, ranges and steps`},
		{text: "-1 1  1\t13 * date",
			want: `1:9: cron "1 1 1 13 *": month "13": 13 is out of range; ` +
				`valid values: 1-12, JAN-DEC, lists, ranges and steps`},
		{text: "0 0 * * 1/usr/bin/x",
			want: `1:9: day of the week "1/usr/bin/x": is a space missing before the command?`},
		{text: "0 0 * * */usr/bin/x --all",
			want: `1:9: day of the week "*/usr/bin/x": is a space missing before the command?`},
		{text: "1/x * * * * date",
			want: `1:1: cron "1/x * * * *": minute "1/x": the step "x" is not a number from 1 to 60; ` +
				`valid values: 0-59, lists, ranges and steps`},
		{text: "@daily -q date",
			want: `1:1: the command begins with "-q"; ` +
				`the only supported option is a single -n before the command, as in cronie`},
		{text: "@daily -n",
			want: `1:1: the command begins with "-n"; ` +
				`the only supported option is a single -n before the command, as in cronie`},
		{text: "@daily a\x00", want: "1:9: unexpected NUL byte; save the file as UTF-8"},
	} {
		t.Run(tt.text, func(t *testing.T) {
			_, err := ParseCrontab([]byte(tt.text), "ann", Crontab{Name: "ann", Location: time.UTC})

			require.Error(t, err)
			assert.Equal(t, err.Error(), "ann:"+tt.want)
		})
	}

	_, err := ParseCrontab([]byte("@daily date"), "ann", Crontab{Name: "a b"})
	require.ErrorContains(t, err, "set the schedule name with --name NAME")
	assert.Contains(t, err.Error(), "such as CRON_TZ=Europe/Berlin")
}

// ParseCrontab never panics, and a scheduler accepts every job that it returns.
func FuzzParseCrontab(f *testing.F) {
	const hasUsers = true
	for _, text := range []string{
		"@daily a%b", "A='b'\n* * * * * c", "-", "-@", "=", "\"\"=1", "@daily \\", "* * * * * %", "1 2 3 4 5 root x",
		"~,5-1 */99 1#2 * 5-0 -n x ", "# lockkeeper: name=a timeout=1h catch_up=none\n@daily a b",
	} {
		f.Add([]byte(text), hasUsers)
	}

	f.Fuzz(func(t *testing.T, text []byte, hasUsers bool) {
		s, err := ParseCrontab(text, "fuzz", Crontab{Name: "fuzz", Location: time.UTC, HasUsers: hasUsers})
		if err != nil {
			assertPositions(t, err)
			return
		}

		assert.NoError(t, trySchedule(s.Name, s.Work(nil)...), string(text))
	})
}

// Unlike the elapsed time, the allocated memory doesn't depend on the host's load.
func TestCrontabVariablesTakeLinearWork(t *testing.T) {
	const variables, maxBytesEach = 10_000, 30_000
	var text strings.Builder
	for i := range variables {
		fmt.Fprintf(&text, "V%d=old\n", i)
	}
	text.WriteString("@daily first\nV0=new\n@daily second\n")

	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	s := mustParseCrontab(t, text.String(), Crontab{})
	runtime.ReadMemStats(&after)

	assert.Less(t, (after.TotalAlloc-before.TotalAlloc)/variables, maxBytesEach)
	assert.Equal(t, s.Jobs[0].Env[0], "V0=old")
	require.Equal(t, len(s.Jobs[1].Env), variables)
	assert.Equal(t, s.Jobs[1].Env[variables-1], "V0=new")
}

func TestCrontabWithoutEntriesIsValidOnlyIfAllWereCommentedOut(t *testing.T) {
	for _, tt := range []struct {
		name, previous, text string
		isValid              bool
	}{
		{name: "only entry", previous: "@daily a", text: "#@daily a", isValid: true},
		{name: "with remarks", previous: "@daily\ta\n@daily b", text: "## off: @daily a\n # @daily  b # ann", isValid: true},
		{name: "first load", text: "# @daily a"},
		{name: "empty", previous: "@daily a"},
		{name: "header quotes the entry", previous: "# @daily a\n@daily a", text: "# @daily a\n"},
		{name: "truncated after a new comment", previous: "@daily a\n@daily b", text: "# @daily a\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			previous := fingerprintEntries([]byte(tt.previous))

			s, err := ParseCrontab([]byte(tt.text), "ann", Crontab{Name: "ann", Previous: previous})

			if !tt.isValid {
				assert.ErrorContains(t, err, "contains no commands")
				return
			}
			require.NoError(t, err)
			assert.Len(t, s.Jobs, 0)
			assert.Contains(t, strings.Join(s.Notes, "\n"), "every entry is commented out")
		})
	}
}

func TestCrontabNamesNonBreakingSpaces(t *testing.T) {
	for _, tt := range []struct {
		name, text string // _ stands for the space
		wantErrAt  string
		wantNotes  int
	}{
		{name: "everywhere", text: "30_2_*_*_*_date", wantErrAt: "1:3"},
		{name: "before the command", text: "30 2 * * *_date", wantErrAt: "1:11"},
		{name: "after a shorthand", text: "@daily_date -u", wantErrAt: "1:7"},
		{name: "blank line", text: "@daily date\n_", wantErrAt: "2:1"},
		{name: "in the command", text: "@daily date_-u", wantNotes: 1},
		{name: "quoted", text: "@daily echo '5_km'"},
		{name: "in a comment", text: "#_a\n@daily date"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := strings.ReplaceAll(tt.text, "_", "\u00a0")

			s, err := ParseCrontab([]byte(text), "ann", Crontab{Name: "ann", Location: time.UTC})

			if tt.wantErrAt != "" {
				require.Error(t, err)
				assertPrefix(t, err.Error(), "ann:"+tt.wantErrAt+": unexpected non-breaking space (U+00A0)")
				return
			}
			require.NoError(t, err)
			assert.Equal(t, strings.Count(strings.Join(s.Notes, "\n"), "non-breaking space"), tt.wantNotes)
		})
	}
}
