package cli

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func TestWrapCountsTerminalColumns(t *testing.T) {
	for _, tt := range []struct{ name, text, want string }{
		{name: "empty"},
		{name: "exact fit", text: "12345 7890 abc", want: "12345 7890|abc"},
		{name: "long word", text: "at https://example.com now", want: "at|https://example.com|now"},
		{name: "Chinese names", text: "玩家:张三 玩家:李四", want: "玩家:张三|玩家:李四"},
		{name: "Chinese sentence", text: "无法连接到数据库服务器", want: "无法连接到|数据库服务|器"},
		{name: "combining accent", text: "cafe\u0301 latte x", want: "cafe\u0301 latte|x"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, strings.Join(Wrap(tt.text, 10), "|"), tt.want)
		})
	}
}

func TestWrapLosesNothingAtAnyWidth(t *testing.T) {
	const sentence = " a 玩家:张三  é\u0301 long-word 无 "
	for width := -2; width < 30; width++ {
		wrapped := strings.Join(Wrap(sentence, width), "")
		assert.Equal(t, strings.ReplaceAll(wrapped, " ", ""), strings.ReplaceAll(sentence, " ", ""), width)
	}
}

// A command that lost its last flags would act on another Redis.
func TestSuggestedCommandStaysWhole(t *testing.T) {
	builders := []text.CommandBuilder{{}, {
		RedisURL: "redis-cluster://a,b?read_timeout=1s", DatabaseURL: "sqlite:my data.db",
		Flags: []string{"--prefix", "app:"}, PasswordVariables: []string{envPassword},
	}}
	for _, builder := range builders {
		for _, name := range []string{"and", "a; b (c) # d", "it's", "a\n'b", "v1.", "a,", "-x", "see lockkeeper ls", "玩家"} {
			command := builder.LineFor("show", name)
			assert.SliceEqual(t, wrapProse("to check, run "+command, 20), []string{"to check, run:", "  " + command})
			assert.SliceEqual(t, wrapProse("fix: "+command+"; retry", 20), []string{"fix:", "  " + command, "retry"})
		}
	}
}
