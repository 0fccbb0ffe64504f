package text

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestHidePasswords(t *testing.T) {
	for name, tt := range map[string]struct{ message, want string }{
		"URL":                {message: `"redis://:a@h" and mysql://u:b@h`, want: `"redis://:***@h" and mysql://u:***@h`},
		"unescaped password": {message: "postgres://u@corp:a/b@c#d@h/db", want: "postgres://u@corp:***@h/db"},
		"no scheme":          {message: "u:a@h:5432", want: "u:***@h:5432"},
		"Go driver":          {message: "u:a@tcp(h)/db", want: "u:***@tcp(h)/db"},
		"URL option":         {message: "mysql://h/db?password=a&b", want: "mysql://h/db?password=***"},
		"libpq keywords":     {message: "password = 'a b' host=h", want: "password = *** host=h"},
		"variables":          {message: `"MYSQL_PWD=a\"b API_TOKEN=\"c d\" x"`, want: `"MYSQL_PWD=*** API_TOKEN=*** x"`},
		"MySQL client":       {message: `"mysqldump -u root -pa db"`, want: `"mysqldump -u root -p*** db"`},
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, HidePasswords(tt.message), tt.want)
		})
	}
}

func TestHidePasswordsKeepsOtherText(t *testing.T) {
	commands := CommandBuilder{
		RedisURL:          "redis://app@h:6379/1",
		DatabaseURL:       "postgres://app@h:5432/db",
		PasswordVariables: []string{"LOCKKEEPER_REDIS_PASSWORD"},
	}
	for name, message := range map[string]string{
		"suggested command": commands.Line("flush", "parked", "retry", "user:ann@example.com"),
		"placeholder":       "use postgres://USER:PASSWORD@HOST:PORT/DATABASE",
		"URL syntax":        "use redis://[user[:password]@]host[:port][/db]",
		"no password":       "jdbc:mysql://app@h:3306/db is held by ann@host",
		"file name":         "LOCKKEEPER_REDIS_PASSWORD_FILE=/run/redis",
	} {
		t.Run(name, func(t *testing.T) {
			assert.Equal(t, HidePasswords(message), message)
		})
	}
}
