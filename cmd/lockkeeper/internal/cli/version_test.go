package cli

import (
	"runtime/debug"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestBuildOfFindsVersionForEachBuildMethod(t *testing.T) {
	const commit = "c5ccf4dc98877883f9ce7df41f3b43126faa6c87"
	const date = "2026-12-21T20:03:01Z"
	clone := []debug.BuildSetting{
		{Key: "vcs.revision", Value: commit}, {Key: "vcs.time", Value: date}, {Key: "vcs.modified", Value: "true"},
	}
	const placeholder = "$Format:%H %cI %(describe:match=v*)$\n"

	for _, tt := range []struct {
		name, stamp, module, archived string
		settings                      []debug.BuildSetting
		want                          build
	}{
		{name: "make dist", stamp: "v1.2.3 " + commit + " " + date, module: "(devel)", archived: placeholder,
			want: build{Version: "v1.2.3", Commit: commit, Date: date}},
		{name: "go build in a clone", module: "v0.0.0-20261221200301-c5ccf4dc9887+dirty", settings: clone, archived: placeholder,
			want: build{Version: "v0.0.0-20261221200301-c5ccf4dc9887+dirty", Commit: commit, Date: date, Changed: true}},
		{name: "go install of a branch", module: "v0.0.0-20261221200301-c5ccf4dc9887", archived: placeholder,
			want: build{Version: "v0.0.0-20261221200301-c5ccf4dc9887", Commit: "c5ccf4dc9887", Date: date}},
		{name: "go install of a branch after a tag", module: "v1.2.4-0.20261221200301-c5ccf4dc9887", archived: placeholder,
			want: build{Version: "v1.2.4-0.20261221200301-c5ccf4dc9887", Commit: "c5ccf4dc9887", Date: date}},
		{name: "go install of a tag", module: "v1.2.3", archived: placeholder, want: build{Version: "v1.2.3"}},
		{name: "a source archive", module: "(devel)", archived: commit + " 2026-12-21T20:03:01+00:00\n",
			want: build{Version: "c5ccf4dc9887", Commit: commit, Date: "2026-12-21T20:03:01+00:00"}},
		{name: "a source archive of a tag", module: "(devel)", archived: commit + " 2026-12-21T20:03:01+00:00 v1.2.3\n",
			want: build{Version: "v1.2.3", Commit: commit, Date: "2026-12-21T20:03:01+00:00"}},
		{name: "go run", module: "(devel)", archived: placeholder, want: build{Version: "devel"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			info := &debug.BuildInfo{Main: debug.Module{Version: tt.module}, Settings: tt.settings}
			assert.Equal(t, buildOf(tt.stamp, info, tt.archived), tt.want)
		})
	}
}

func TestBuildFormatsAsOneLine(t *testing.T) {
	b := build{
		Version: "v1.2.3", Commit: "0513127a9c1d75f0", Date: "2026-12-17T06:00:00Z", Changed: true,
		Go: "go1.26.8", Platform: "linux/arm64",
	}

	assert.Equal(t, b.String(), "v1.2.3, commit 0513127a9c1d of 2026-12-17 with changes (go1.26.8 linux/arm64)")
}
