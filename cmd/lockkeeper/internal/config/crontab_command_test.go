package config

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestCrontabRefusesOnlyTheEntryWithABarePercent(t *testing.T) {
	for _, tt := range []struct{ name, command, wantAt string }{
		{name: "in an argument", command: `prune old%20exports --keep-days 30`, wantAt: "ann:2:17: "},
		{name: "in a substitution", command: `tar czf $(date +%Y%m).tgz`, wantAt: "ann:2:24: "},
		{name: "standard input", command: `mail joe%Hi`, wantAt: "ann:2:16: "},
		{name: "first character", command: `%date`, wantAt: "ann:2:8: "},
		{name: "last character", command: `echo é 100%`, wantAt: "ann:2:18: "},
		{name: "after an escaped backslash", command: `echo \\%`, wantAt: "ann:2:15: "},
		{name: "after a quoted number sign", command: `echo " # 5%"`, wantAt: "ann:2:18: "},
		{name: "after a URL's fragment", command: `curl a#b%20c`, wantAt: "ann:2:16: "},
		{name: "escaped", command: `date +\%F`},
		{name: "in a comment", command: `date # it's 5% of the load`},
		{name: "in a comment after a semicolon", command: `date;# 5%`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := mustParseCrontab(t, "FORMAT=%Y\n@daily "+tt.command+"\n@daily other", Crontab{})

			err := s.Check()

			assert.Equal(t, s.Jobs[1].Refusal, nil)
			if tt.wantAt == "" {
				assert.NoError(t, err)
				return
			}
			require.Error(t, err)
			assertPrefix(t, err.Error(), tt.wantAt+"an unescaped %")
		})
	}
}
