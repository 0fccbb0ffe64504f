package web

import "regexp"

// connectionDetails matches the usernames and addresses that servers and drivers put into their errors. Workers of any
// release report errors as text, so there are no error types to inspect. Each pattern's group is the part to keep.
var connectionDetails = []*regexp.Regexp{
	regexp.MustCompile(`(\b(?:NOPERM|ACL failure in script:) User )\S+`),                       // Redis
	regexp.MustCompile(`(\b(?:dial|read|write) (?:tcp|udp|unix)[46]? )\S*[^\s:]`),              // net.OpError
	regexp.MustCompile(`(: lookup )[^\s:]+(?: on \S*[^\s:])?`),                                 // net.DNSError
	regexp.MustCompile(`(\b(?:postgres|postgresql|mysql|mariadb)://)\S*[^\s:]`),                // sqlopen.Database
	regexp.MustCompile(`(: this one | is a copy of it )\([^()]*(?:\([^()]*\)[^()]*)*\)`),       // flush.ErrOtherDatabase
	regexp.MustCompile("(failed to connect to )`[^`]*`"),                                       // pgx
	regexp.MustCompile(`(\s)\S+:\d+ \([^\s()]+\):`),                                            // pgx, for each host
	regexp.MustCompile(`((?:for|to|,) user |(?:for|FATAL:) role )(?:"[^"]*"|'[^']*'@'[^']*')`), // PostgreSQL and MySQL
}

// redact hides the connection details in the errors that a message quotes.
func redact(message string) string {
	for _, pattern := range connectionDetails {
		message = pattern.ReplaceAllString(message, "${1}***")
	}

	return message
}
