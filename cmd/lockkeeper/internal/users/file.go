package users

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/crypto/bcrypt"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// The rights of a user, as the file has them.
const (
	look = "look"
	act  = "act"
)

// A user is one line of the file.
type user struct {
	name   string
	secret string // a bcrypt hash or a token
	hashed bool
	mayAct bool
}

// minToken is the length of the shortest token. A random one of this length can't be guessed.
const minToken = 24

// hashCost is the cost of new hashes. Tests lower it.
var hashCost = bcrypt.DefaultCost

// maxCost is the highest cost of a hash. A login then takes about a second, and each further step doubles that.
const maxCost = 14

// validName allows only names that the page and the logs can show as they are. A colon would end the name in basic
// authentication.
var validName = regexp.MustCompile(`^[\pL\pN._@+-]{1,100}$`)

// read returns the users in a file, by their names.
func read(file string) (map[string]*user, error) {
	text, err := textfile.ReadFile(file, textfile.MaxBytes)
	var place *textfile.Error
	switch {
	case errors.As(err, &place):
		return nil, &config.Errors{File: file, List: []config.Error{*place}}
	case err != nil:
		return nil, fmt.Errorf("%s: %w", file, err)
	}

	users := make(map[string]*user)
	wrong := &config.Errors{File: file}
	for i, line := range bytes.Split(text, []byte("\n")) {
		words := strings.TrimSpace(string(line))
		if words == "" || words[0] == '#' {
			continue
		}

		u, err := parse(words)
		if err == nil && users[u.name] != nil {
			err = fmt.Errorf("duplicate user %s; remove one of the lines", u.name)
		}

		if err != nil {
			wrong.List = append(wrong.List, config.Error{Line: i + 1, Column: 1, Message: err.Error()})
			continue
		}

		users[u.name] = u
	}

	switch {
	case len(wrong.List) > 0:
		return nil, wrong
	case len(users) == 0:
		return nil, fmt.Errorf("%s has no users; add one with: lockkeeper serve user NAME >> %s", file, file)
	}

	return users, nil
}

// parse reads a line. The name may end with a colon, as htpasswd writes it. Errors don't repeat the secret.
func parse(line string) (*user, error) {
	words := strings.Fields(line)
	if name, secret, ok := strings.Cut(words[0], ":"); ok && secret != "" {
		words = append([]string{name, secret}, words[1:]...)
	}

	name := words[0]
	if !validName.MatchString(name) {
		return nil, errors.New("invalid user name: use only letters, digits and ._@+-, up to 100 characters")
	}

	if len(words) > 1 && isUnsupportedHash(words[1]) {
		return nil, fmt.Errorf("unsupported password hash for %s: must be a bcrypt hash; generate a new entry with htpasswd -nB %s or lockkeeper serve user %s", name, name, name)
	}

	if htdigestLine.MatchString(line) {
		return nil, fmt.Errorf("the entry for %s is in htdigest format, but only bcrypt is supported; generate a new entry with htpasswd -nB %s "+
			"(if the entry holds a token, replace its first colon with a space instead)", name, name)
	}

	if len(words) == 2 && isSecret(words[1]) {
		return nil, fmt.Errorf("missing role for %s; append a space and %s or %s to the line", name, look, act)
	}

	if len(words) != 3 || words[2] != look && words[2] != act {
		return nil, fmt.Errorf("expected a name, a hash or token, and a role (%s or %s); generate an entry with: lockkeeper serve user %s", look, act, name)
	}

	u := &user{name: name, secret: words[1], mayAct: words[2] == act}
	cost, err := bcrypt.Cost([]byte(u.secret))
	u.hashed = err == nil
	switch {
	case u.hashed && cost > maxCost:
		return nil, fmt.Errorf("the hash for %s has bcrypt cost %d, so each login would take seconds; use a cost of at most %d", name, cost, maxCost)
	case !u.hashed && !isSecret(u.secret):
		return nil, fmt.Errorf("the second field for %s must be a bcrypt hash or a token of at least %d characters; generate an entry with: lockkeeper serve user %s", name, minToken, name)
	}

	return u, nil
}

// isSecret reports whether a word can be a bcrypt hash or a token.
func isSecret(word string) bool { return len(word) >= minToken }

// hashSchemes are the names that Apache, nginx, LDAP servers, Dovecot and Spring write in braces before a password.
var hashSchemes = strings.Join([]string{
	`s?sha[_-]?\d*`, `(s|bsd|plain-|ldap-|cram-|digest-|hmac-|ns-mta-)?md[45]`, `apr1`, `(\w+-)?crypt`, `[bs]crypt`, `argon2(i|d|id)?`,
	`(scram|pbkdf2)[_-]sha-?\d+`, `pbkdf2`, `pkcs5s2`, `nt(lm)?`, `lanman`, `ldap`, `sasl`, `plain(-trunc)?`, `clear(text)?`, `noop`,
}, "|")

// hashFormat matches the hashes of password files. If one passed as a token, whoever has seen it could log in with it.
// Operators give their tokens prefixes too, so a prefix alone counts only if it is the name of a scheme in braces.
var hashFormat = regexp.MustCompile(`(?i)^(` + strings.Join([]string{
	`\$`,                       // crypt(3), Apache and PHC: $apr1$, $1$, $5$, $6$, $y$, $argon2id$
	`[!*]+\$[\w,=-]+\$[^$]*\$`, // the same for a locked account
	`[!*]*\{(` + hashSchemes + `)(\.(hex|b64|base64)|@\w+)?\}`,
	`(md5|sha\d+(_\d+)?|pbkdf2(_\w+)?|bcrypt(_sha256)?|scrypt|argon2(i|d|id)?)(:\w*)*\$[^$]*\$`, // Django and Werkzeug: METHOD$SALT$HASH
	`(md5|sha\d+):[0-9a-f]+:[0-9a-f]{32,}$`,                                                     // Jupyter
	`[!*]*[./0-9a-z]{0,8}\$[./0-9a-z]{21}[./01]$`,                                               // openssl passwd -aixmd5: salt and MD5
	`\*[0-9a-f]{40}$`, // MySQL
}, "|") + `)`)

// htdigestLine matches NAME:REALM:MD5. After a name and a space, the same text is a token with a prefix.
var htdigestLine = regexp.MustCompile(`^[^\s:]+:[^\s:]+:[0-9a-f]{32}(\s|$)`)

// isUnsupportedHash reports whether a secret is a hash, but not one of bcrypt.
func isUnsupportedHash(secret string) bool {
	_, notBcrypt := bcrypt.Cost([]byte(secret))
	return notBcrypt != nil && hashFormat.MatchString(secret)
}

// digestsBySize names the hashes that tools print without a prefix, by their number of bytes.
var digestsBySize = map[int]string{16: "MD5", 20: "SHA-1", 28: "SHA-224", 32: "SHA-256", 48: "SHA-384", 64: "SHA-512"}

// resemblesDigest returns the hash whose hex or base64 form a token has after its last colon, or "". Random tokens can
// have the same form.
func resemblesDigest(token string) string {
	token = token[strings.LastIndexByte(token, ':')+1:]
	digest, err := hex.DecodeString(token)
	if err != nil {
		digest, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(token, "="))
	}

	if err != nil {
		return ""
	}

	return digestsBySize[len(digest)]
}

// NewLine returns a line for the file, and the new password or token of the user.
func NewLine(name string, mayAct, token bool) (line, secret string, err error) {
	if !validName.MatchString(name) {
		return "", "", fmt.Errorf("invalid user name %q: use only letters, digits and ._@+-, up to 100 characters", name)
	}

	secret = rand.Text()
	stored := secret
	if !token {
		hash, err := bcrypt.GenerateFromPassword([]byte(secret), hashCost)
		if err != nil {
			return "", "", err
		}

		stored = string(hash)
	}

	right := look
	if mayAct {
		right = act
	}

	return strings.Join([]string{name, stored, right}, " "), secret, nil
}
