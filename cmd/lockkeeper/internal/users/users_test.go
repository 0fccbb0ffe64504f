package users

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"golang.org/x/crypto/bcrypt"
)

func init() { hashCost = bcrypt.MinCost } // the race detector makes hashes slow

func hashOf(t *testing.T, password string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	require.NoError(t, err)
	return string(hash)
}

func write(t *testing.T, path, text string) {
	t.Helper()
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
}

const token = "a-token-of-24-characters"

// The error about a wrong line has its place and the remedy, and not its secret.
func TestRead(t *testing.T) {
	hash := hashOf(t, "x")
	path := filepath.Join(t.TempDir(), "users.txt")
	for text, want := range map[string]string{
		"# people\n\nann " + hash + " act\r\n\tbob\t" + token + "  look": "",
		"ann:" + hash + " look": "", // as htpasswd writes it
		"ann:" + hash:           ":1:1: missing role for ann; append a space and look or act to the line",
		"ann look":              ":1:1: expected a name, a hash or token, and a role (look or act); generate an entry with: lockkeeper serve user ann",
		"\nann secret look":     ":2:1: the second field for ann must be a bcrypt hash or a token of at least 24 characters",
		"ann $apr1$secretsecretsecretsecret look":                  ":1:1: unsupported password hash for ann",
		"ann " + hash + " admin":                                   ":1:1: expected a name",
		"ann " + strings.Replace(hash, "$04$", "$20$", 1) + " act": ":1:1: the hash for ann has bcrypt cost 20",
		"a/b " + token + " look":                                   ":1:1: invalid user name: use only letters",
		"ann " + hash + " act\nann " + token + " look":             ":2:1: duplicate user ann",
		"# nobody": " has no users; add one with: lockkeeper serve user NAME >> ",
		"ann \xff": ":1:5: invalid UTF-8 byte 0xFF",
	} {
		write(t, path, text)
		_, err := read(path)
		switch {
		case want == "" && err != nil, want != "" && (err == nil || !strings.HasPrefix(err.Error(), path+want)):
			t.Errorf("%q: %v, want %q", text, err, want)
		case err != nil && strings.Contains(err.Error(), "secret"):
			t.Errorf("%q: the secret is in the error: %v", text, err)
		}
	}
}

// No hash counts as a token, and the tokens that people make still do. The formats:
// https://httpd.apache.org/docs/2.4/misc/password_encryptions.html and
// https://nginx.org/en/docs/http/ngx_http_auth_basic_module.html#auth_basic_user_file
func TestHashIsNoToken(t *testing.T) {
	long := strings.Repeat("0a", 16)
	for _, hash := range []string{
		"{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=", "{SSHA}" + long, "{sha256}" + long, "{PLAIN}" + long, "{PBKDF2-SHA256}" + long, "{CRYPT}" + hashOf(t, "x"),
		"{SSHA512}" + long, "{SMD5}" + long, "{SHA512-CRYPT}$6$salt$" + long, "{SHA256.HEX}" + long, "{ARGON2}$argon2id$v=19$" + long, "!{SSHA}" + long,
		"{bcrypt}" + hashOf(t, "x"), "{noop}" + long, "{SHA-256}{salt}" + long, "{pbkdf2@SpringSecurity_v5_8}" + long,
		"$apr1$salt$" + long, "$1$salt$" + long, "$5$salt$" + long, "$6$rounds=5000$salt$" + long, "$y$j9T$salt$" + long, "!$6$salt$" + long,
		"$argon2id$v=19$m=65536,t=2,p=1$salt$" + long, "!" + hashOf(t, "x"), hashOf(t, "x")[:40], "abJnggxhB/yWI",
		"pbkdf2_sha256$1000$salt$" + long, "argon2$argon2id$v=19$m=102400,t=2,p=8$salt$" + long, "bcrypt_sha256$" + hashOf(t, "x"), "md5$$" + long,
		"scrypt:32768:8:1$salt$" + long, "pbkdf2:sha256:600000$salt$" + long, "sha256$salt$" + long + long,
		"sha1:67c9e60bb8b6:" + long + "0a0a0a0a", "argon2:$argon2id$v=19$m=10240,t=10,p=8$salt$" + long,
		"ERubVpmG$jH1ExS8Urx8NTWVywwE0T/", "a$5x9BCHFuSnhStipjdFs8n0", "*" + long + "0A0A0A0A", // openssl passwd -aixmd5, and MySQL
	} {
		for _, line := range []string{"ann:" + hash + " act", "ann " + hash + " look"} {
			_, err := parse(line)
			require.ErrorContains(t, err, "must be a bcrypt hash", line)
			assert.NotContains(t, err.Error(), hash, line)
		}
	}
	_, err := parse("ann:realm:" + long + " look")
	assert.ErrorContains(t, err, "htdigest", "a line of htdigest")
}

// The release e4841e22bb9a takes all these tokens.
func TestTokenMayHaveAPrefix(t *testing.T) {
	long := strings.Repeat("0a", 16)
	tokens := []string{"5en6G6MezRroT3XKqkdPOmY/BfQ+aa==", "123e4567-e89b-12d3-a456-426614174000", "{123e4567-e89b-12d3-a456-426614174000}"}
	for _, prefix := range []string{
		"", "a$b{c}d:e!", "shared-", "grafana:", "shared-monitor:", "shared$eu$", "sha256:", "md5-checker:", "scrypt:", "bcrypt$", "argon2-team:",
		"{prod}", "{shared}", "{sha-team}", "{crypto}", "!{prod}", "!$", "*$",
	} {
		tokens = append(tokens, prefix+long)
	}
	for _, token := range tokens {
		u, err := parse("bot " + token + " look")
		require.NoError(t, err)
		assert.Equal(t, u.secret, token)
	}
}

// A digest without a prefix can't be told from a random token. It stays a token, and the log says so, without the secret.
func TestTokenLikeADigest(t *testing.T) {
	_, own, _ := NewLine("bot", false, true)
	for secret, want := range map[string]string{
		"5en6G6MezRroT3XKqkdPOmY/BfQ=": "SHA-1", strings.Repeat("0a", 16): "MD5", strings.Repeat("0a", 32): "SHA-256", "realm:" + strings.Repeat("0a", 16): "MD5",
		token: "", own: "", hashOf(t, "x"): "",
	} {
		var log bytes.Buffer
		g := &Authenticator{File: filepath.Join(t.TempDir(), "users.txt"), Log: slog.New(slog.NewTextHandler(&log, nil))}
		write(t, g.File, "bot "+secret+" look")
		err := g.Open()
		said := log.String()
		if err != nil || strings.Contains(said, secret) || (want == "") != (said == "") || (want != "" && !strings.Contains(said, "user=bot resembles="+want)) {
			t.Errorf("%s: %v, and the log has %q", secret, err, said)
		}
	}
}

// parse reads the lines that NewLine makes.
func TestNewLine(t *testing.T) {
	for _, isToken := range []bool{false, true} {
		line, secret, err := NewLine("ann", true, isToken)
		require.NoError(t, err)
		u, err := parse(line)
		require.NoError(t, err, line)
		assert.Equal(t, u.name, "ann", line)
		assert.True(t, u.mayAct, line)
		assert.NotEqual(t, u.hashed, isToken, line)
		if !isToken && bcrypt.CompareHashAndPassword([]byte(u.secret), []byte(secret)) != nil {
			t.Errorf("%q does not have the password", line)
		}
	}
	_, _, err := NewLine("a:b", false, false)
	assert.Error(t, err, "a name with a colon")
}

// A gated is a gate with a page behind it.
type gated struct {
	*Authenticator
	t *testing.T
}

func newGated(t *testing.T, text string, g *Authenticator) gated {
	t.Helper()
	if text != "" {
		g.File = filepath.Join(t.TempDir(), "users.txt")
		write(t, g.File, text)
	}
	g.Log = slog.New(slog.DiscardHandler)
	require.NoError(t, g.Open())
	return gated{g, t}
}

// from sends a request from an address, and returns the answer.
func (g gated) from(address string, change func(*http.Request)) *httptest.ResponseRecorder {
	r := httptest.NewRequest(http.MethodGet, "/", nil)
	r.RemoteAddr = address + ":1234"
	change(r)
	w := httptest.NewRecorder()
	g.Authenticate(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "page") })).ServeHTTP(w, r)
	return w
}

func basic(name, password string) func(*http.Request) {
	return func(r *http.Request) { r.SetBasicAuth(name, password) }
}

func header(name string, values ...string) func(*http.Request) {
	return func(r *http.Request) { r.Header[name] = values }
}

func TestAuthenticate(t *testing.T) {
	users := "ann " + hashOf(t, "right") + " act\nbot " + token + " look\n"
	proxy := &Authenticator{Header: "X-Forwarded-User", Proxies: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}}
	both := newGated(t, users, proxy)
	alone := newGated(t, "", &Authenticator{Header: proxy.Header, Proxies: proxy.Proxies})
	for _, tt := range []struct {
		name    string
		gate    gated
		address string
		change  func(*http.Request)
		want    int
	}{
		{"nothing", both, "192.0.2.1", func(*http.Request) {}, 401},
		{"a password", both, "192.0.2.1", basic("ann", "right"), 200},
		{"the same again", both, "192.0.2.1", basic("ann", "right"), 200},
		{"a wrong one after that", both, "192.0.2.1", basic("ann", "wrong"), 401},
		{"a name that is not there", both, "192.0.2.1", basic("eve", "right"), 401},
		{"no name", both, "192.0.2.1", basic("", ""), 401},
		{"a token", both, "192.0.2.1", header("Authorization", "bearer "+token), 200},
		{"a wrong token", both, "192.0.2.1", header("Authorization", "Bearer "+token+"x"), 401},
		{"a hash is no token", both, "192.0.2.1", header("Authorization", "Bearer "+both.users["ann"].secret), 401},
		{"a token as a password", both, "192.0.2.1", basic("bot", token), 200},
		{"a user of the proxy", both, "10.0.0.7", header("X-Forwarded-User", "carl"), 200},
		{"the same over IPv6", both, "[::ffff:10.0.0.7]", header("X-Forwarded-User", "carl"), 200},
		{"the header from elsewhere", both, "10.0.1.7", header("X-Forwarded-User", "ann"), 401},
		{"two such headers", both, "10.0.0.7", header("X-Forwarded-User", "carl", "ann"), 401},
		{"an empty one", both, "10.0.0.7", header("X-Forwarded-User", ""), 401},
		{"only the proxy lets in", alone, "10.0.0.7", header("X-Forwarded-User", "carl"), 200},
		{"and this is not the proxy", alone, "192.0.2.1", basic("ann", "right"), 403},
	} {
		if w := tt.gate.from(tt.address, tt.change); w.Code != tt.want || w.Code == 401 && !strings.HasPrefix(w.Header().Get("WWW-Authenticate"), "Basic ") {
			t.Errorf("%s: %d %s, want %d", tt.name, w.Code, w.Body, tt.want)
		}
	}
}

// After wrong passwords for a name from an address, only this name at this address has to wait, and not if the user
// is logged in.
func TestWrongPasswords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGated(t, "ann "+hashOf(t, "right")+" act\nbob "+hashOf(t, "right")+" act\n", &Authenticator{})
		if w := g.from("192.0.2.1", basic("ann", "right")); w.Code != 200 {
			t.Fatal(w.Code)
		}
		var codes []int
		for range freeTries + 1 {
			codes = append(codes, g.from("192.0.2.1", basic("ann", "wrong")).Code)
		}
		assert.Equal(t, fmt.Sprint(codes), "[401 401 401 429]", codes)
		for address, name := range map[string]string{"192.0.2.1": "bob", "192.0.2.2": "ann"} {
			w := g.from(address, basic(name, "right"))
			assert.Equal(t, w.Code, 200, name, address)
		}
		if w := g.from("192.0.2.1", basic("ann", "right")); w.Code != 200 {
			t.Errorf("logged in: %d", w.Code)
		}
		clear(g.logins)
		w := g.from("192.0.2.1", basic("ann", "right"))
		assert.Equal(t, w.Code, 429)
		assert.Equal(t, w.Header().Get("Retry-After"), "1")
		time.Sleep(time.Second)
		w = g.from("192.0.2.1", basic("ann", "right"))
		assert.Equal(t, w.Code, 200)
		assert.Equal(t, g.failures["192.0.2.1 ann"], nil)
	})
}

// A changed file replaces the users within a second. If it has an error or is gone, they stay, and the log says so once.
func TestChangedFile(t *testing.T) {
	g := newGated(t, "ann "+hashOf(t, "old")+" act\n", &Authenticator{})
	var log bytes.Buffer
	g.Log = slog.New(slog.NewTextHandler(&log, nil))
	login := func(password string) int {
		g.checked = time.Time{}
		return g.from("192.0.2.1", basic("ann", password)).Code
	}
	assert.Equal(t, login("old"), 200)
	write(t, g.File, "ann oops")
	assert.Equal(t, login("old"), 200, "with an error in the file")
	write(t, g.File, "ann "+hashOf(t, "new")+" act\n# longer\n")
	if old, code := login("old"), login("new"); old != 401 || code != 200 {
		t.Errorf("old password %d, new one %d", old, code)
	}
	log.Reset()
	require.NoError(t, os.Remove(g.File))
	if first, second := login("new"), login("new"); first != 200 || second != 200 {
		t.Errorf("without the file: %d and %d", first, second)
	}
	if text := log.String(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "users.txt: no such file") {
		t.Errorf("the log about the missing file: %q", text)
	}
}
