package doctor

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestParseCodes(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name    string
		values  []string
		want    []Code
		wantErr string
	}{
		{name: "server and job", values: []string{"proxy", "expiry:posts:1.likes"}, want: []Code{"proxy", "expiry:posts:1.likes"}},
		{name: "untidy list", values: []string{"proxy", " proxy", ""}, want: []Code{"proxy"}},
		{name: "unknown name", values: []string{"proxies"}, wantErr: "unknown code"},
		{name: "name of a check", values: []string{"job"}, wantErr: "unknown code"},
		{name: "no mapping", values: []string{"expiry"}, wantErr: "the form expiry:MAPPING.COLUMN"},
		{name: "server with a mapping", values: []string{"proxy:posts"}, wantErr: "the form proxy;"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			codes, err := parseCodes(tt.values)

			assert.SliceEqual(t, codes, tt.want)
			if tt.wantErr == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, tt.wantErr)
			}
		})
	}
}

func TestIgnoreAcceptsOneRisk(t *testing.T) {
	t.Parallel()
	expiring := func(mapping, column string) flush.Finding {
		return flush.Finding{Mapping: mapping, Column: column, Code: flushstate.CodeExpiry, IsWarning: true, Problem: "TTL"}
	}
	for _, tt := range []struct {
		name        string
		setup       func(*Facts)
		ignore      Code
		wantVerdict Level
		wantText    string
	}{
		{name: "the only warning", ignore: "keepalive", wantVerdict: Note, wantText: "accepted subscriptions: ",
			setup: func(f *Facts) { f.Config["tcp-keepalive"] = "0" }},
		{name: "unused code", ignore: "keepalive", wantVerdict: Note, wantText: "no warning has the code keepalive",
			setup: func(*Facts) {}},
		{name: "another warning of the check", ignore: "lock_ttl", wantVerdict: Warning, wantText: "--ignore key_conflict",
			setup: func(f *Facts) { f.Keys.NoTTL.add("a"); f.Keys.WrongType.add("b") }},
		{name: "another session setting", ignore: "pgoptions", wantVerdict: Warning, wantText: "--ignore idle_transactions",
			setup: func(f *Facts) { f.Database.Settings.Dropped, f.Database.Settings.IdleForever = []string{"role"}, true }},
		{name: "another column", ignore: "expiry:posts.likes", wantVerdict: Warning, wantText: "--ignore expiry:posts.views",
			setup: func(f *Facts) {
				addFlushJob(f).Findings = []flush.Finding{expiring("posts", "likes"), expiring("posts", "views")}
			}},
		{name: "name that needs escaping", ignore: "expiry:a%2C%20b.n", wantVerdict: Note, wantText: "1 accepted warning",
			setup: func(f *Facts) { addFlushJob(f).Findings = []flush.Finding{expiring("a, b", "n")} }},
		{name: "serious finding", ignore: "no_persistence", wantVerdict: Serious, wantText: "serious findings can't be ignored",
			setup: func(f *Facts) { f.Flush, f.Info["aof_enabled"], f.Config["save"] = true, "0", "" }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			facts := healthy()
			tt.setup(facts)
			r := Diagnose(facts)

			r.accept([]Code{tt.ignore})

			var out strings.Builder
			require.NoError(t, r.Print(&out, cli.Layout{Width: 80}, false))
			assert.Equal(t, r.Verdict, tt.wantVerdict)
			assert.Contains(t, out.String(), tt.wantText)
		})
	}
}
