package config

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCrontabCommentSetsNameAndLimits(t *testing.T) {
	const entry = "30 2 * * * python3 manage.py send_invoices\n"
	plain := mustParseCrontab(t, entry, Crontab{}).Jobs[0]

	s := mustParseCrontab(t, " #lockkeeper:  name=invoices\ttimeout=30m catch_up=2h \n"+entry+"@daily next", Crontab{})

	job := s.Jobs[0]
	assert.Equal(t, job.Name, "invoices")
	assert.Equal(t, job.FormerName, plain.Name)
	assert.True(t, job.ReserveFormerName, "another host may have another name")
	assert.Equal(t, job.Timeout, 30*time.Minute)
	assert.Greater(t, job.MaxHold, job.Timeout+job.Grace)
	assert.Equal(t, job.CatchUpWithin, 2*time.Hour)
	assertPrefix(t, s.Jobs[1].Name, "next-")
	assert.Equal(t, s.Jobs[1].Timeout, 0)
	assert.Len(t, s.Notes, 0)
}

func TestCrontabCommentVariantsApply(t *testing.T) {
	for name, above := range map[string]string{
		"capitalized":            "# Lockkeeper: name=pay",
		"upper case":             "#LOCKKEEPER: name=pay",
		"above Ansible's marker": "# lockkeeper: name=pay\n#Ansible: payments",
		"below Ansible's marker": "#Ansible: payments\n# lockkeeper: name=pay",
	} {
		t.Run(name, func(t *testing.T) {
			s := mustParseCrontab(t, above+"\n0 3 * * * echo pay\n#Ansible: next\n@daily next", Crontab{})

			assert.Equal(t, s.Jobs[0].Name, "pay")
			assertPrefix(t, s.Jobs[1].Name, "next-")
			assert.Len(t, s.Notes, 0)
		})
	}
}

func TestCrontabErrorsPointPastAnsibleMarker(t *testing.T) {
	for settings, want := range map[string]string{"retries=3": "ann:3:15: unknown setting", "name=a": "ann:3:1: duplicate job name"} {
		t.Run(settings, func(t *testing.T) {
			text := "# lockkeeper: name=a\n@daily x\n# lockkeeper: " + settings + "\n#Ansible: y\n@daily y"

			_, err := ParseCrontab([]byte(text), "ann", Crontab{Name: "ann", Location: time.UTC})

			assert.ErrorContains(t, err, want)
		})
	}
}

func TestCrontabCommentsThatRenameNothing(t *testing.T) {
	const entry, derived = "0 3 * * * echo pay", "echo-96f6ed74"
	for _, tt := range []struct {
		name, above string
		wantNotes   int
	}{
		{name: "prose", above: "# lockkeeper: runs these with TTL=10s"},
		{name: "the derived name", above: "# lockkeeper: name=" + derived},
		{name: "only a limit", above: "# lockkeeper: timeout=1h"},
		{name: "entry that is commented out", above: "# lockkeeper: name=retired\n# 0 4 * * * echo b"},
		{name: "capitalized prose", above: "# Lockkeeper: runs these with TTL=10s"},
		{name: "entry that Ansible has disabled", above: "# lockkeeper: name=retired\n#Ansible: b\n#0 4 * * * echo b\n#Ansible: pay"},
		{name: "two Ansible markers", above: "# lockkeeper: name=retired\n#Ansible: b\n#Ansible: pay", wantNotes: 1},
		{name: "blank line between", above: "# lockkeeper: name=pay\n", wantNotes: 1},
		{name: "variable between", above: "# lockkeeper: name=pay\nA=1", wantNotes: 1},
		{name: "two comments", above: "# lockkeeper: name=pay\n# lockkeeper: timeout=1h", wantNotes: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := mustParseCrontab(t, tt.above+"\n"+entry, Crontab{})

			assert.Equal(t, s.Jobs[0].Name, derived)
			assert.Equal(t, s.Jobs[0].FormerName, "")
			assert.Len(t, s.Notes, tt.wantNotes)
		})
	}
}

func TestCrontabRejectsInvalidSettings(t *testing.T) {
	for _, tt := range []struct{ name, settings, want string }{
		{name: "unknown", settings: "name=a retries=3", want: `4:22: unknown setting "retries"`},
		{name: "repeated", settings: "name=a name=b", want: "4:22: name is set twice"},
		{name: "empty name", settings: "name=", want: "4:15: name: must not be empty"},
		{name: "invalid name", settings: "name={a}", want: `4:15: job name "{a}"`},
		{name: "quotes", settings: `name="a b"`, want: "4:15: expected settings such as"},
		{name: "comma", settings: "name=a, timeout=1h", want: "4:15: expected settings such as"},
		{name: "spaces", settings: "name = a", want: "4:15: expected settings such as"},
		{name: "no unit", settings: "timeout=30", want: `4:15: timeout: invalid duration "30"`},
		{name: "unknown policy", settings: "catch_up=all", want: `4:15: catch_up: unknown value "all"`},
		{name: "name in use", settings: "name=first", want: "4:1: duplicate job name first, also used by the entry on line 2"},
		{name: "derived name in use", settings: "name=echo-96f6ed74", want: "4:1: duplicate job name echo-96f6ed74"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			text := "# lockkeeper: name=first\n0 3 * * * echo pay\n\n# lockkeeper: " + tt.settings + "\n@daily x"

			_, err := ParseCrontab([]byte(text), "ann", Crontab{Name: "ann", Location: time.UTC})

			require.Error(t, err)
			assertPrefix(t, err.Error(), "ann:"+tt.want)
		})
	}
}
