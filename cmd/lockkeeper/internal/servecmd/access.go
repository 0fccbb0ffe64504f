package servecmd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/users"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// access holds the authentication and TLS settings.
type access struct {
	usersFile, userHeader string
	proxies               []string
	certFile, keyFile     string

	auth *users.Authenticator // nil without authentication, when every client has read access
}

const (
	certFlag = "tls-cert"
	keyFlag  = "tls-key"
)

func (s *access) add(flags *pflag.FlagSet) {
	flags.StringVar(&s.usersFile, "users", "", "`file` listing users and their roles; reloaded when it changes")
	flags.StringVar(&s.userHeader, "user-header", "", "`name` of the header in which a proxy passes the authenticated user, such as X-Forwarded-User")
	flags.StringSliceVar(&s.proxies, "trust-proxy", nil, "IP `address` or CIDR range of the authenticating proxy, such as 10.0.0.5 or 10.0.0.0/24")
	flags.StringVar(&s.certFile, certFlag, "", "server certificate `file`; enables HTTPS")
	flags.StringVar(&s.keyFile, keyFlag, "", "private key `file`, if the key is not in the certificate file")
}

// open checks the flags and reads the files.
func (s *access) open(log *slog.Logger, listen string) error {
	auth := &users.Authenticator{File: s.usersFile, Header: s.userHeader, Log: log}
	if (s.userHeader == "") != (len(s.proxies) == 0) {
		return cli.Usagef("--user-header and --trust-proxy must be used together, because any client other than the proxy could forge the header")
	}

	for _, proxy := range s.proxies {
		network, err := netip.ParsePrefix(proxy)
		if address, notAddress := netip.ParseAddr(proxy); notAddress == nil {
			network, err = address.Prefix(address.BitLen())
		}

		if err != nil {
			return cli.Usagef("--trust-proxy %s: must be an IP address or CIDR range, such as 10.0.0.5 or 10.0.0.0/24", cli.QuoteArg(proxy))
		}

		auth.Proxies = append(auth.Proxies, network.Masked())
	}

	if s.usersFile != "" || s.userHeader != "" {
		if err := auth.Open(); err != nil {
			return cli.Usagef("--users: %w", err)
		}

		s.auth = auth
	}

	if s.certFile != "" || s.keyFile != "" {
		if s.certFile == "" {
			return cli.Usagef("--%s requires --%s", keyFlag, certFlag)
		}

		if _, err := s.certificate(nil); err != nil {
			return cli.Usagef("%w", err)
		}
	}

	return s.checkListen(log, listen)
}

// checkListen rejects a non-loopback address unless authentication is configured.
func (s *access) checkListen(log *slog.Logger, address string) error {
	host, _, err := net.SplitHostPort(address)
	var wrong *net.AddrError
	switch {
	case errors.As(err, &wrong):
		return cli.Usagef("--listen %s: %s; use HOST:PORT, as in --listen %s", cli.QuoteArg(address), wrong.Err, defaultListen)
	case err != nil:
		return cli.Usagef("--listen %s: %w", cli.QuoteArg(address), err)
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		return nil
	case s.auth == nil:
		return cli.Usagef("--listen %s: other hosts could access the dashboard without a password. Create a user and pass --users:\n"+
			"  touch users.txt && chmod 600 users.txt\n"+
			"  lockkeeper serve user NAME >> users.txt\n  lockkeeper serve --listen %s --users users.txt", cli.QuoteArg(address), text.ShellWord(address))
	case s.certFile == "" && s.usersFile != "":
		log.Warn("serve: passwords and tokens are sent without encryption; use --"+certFlag+", or a proxy with TLS", "listen", address)
	}

	return nil
}

// authenticate returns the authentication middleware, or nil if none is configured.
func (s *access) authenticate() func(http.Handler) http.Handler {
	if s.auth == nil {
		return nil
	}

	return s.auth.Authenticate
}

// certificate loads the TLS certificate. It is called for each connection, so renewals need no restart.
func (s *access) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return cli.ReadCertificate(certFlag, s.certFile, keyFlag, s.keyFile)
}

// withTLS wraps the listener in TLS if a certificate is configured.
func (s *access) withTLS(listener net.Listener) (_ net.Listener, scheme string) {
	if s.certFile == "" {
		return listener, "http"
	}

	return tls.NewListener(listener, &tls.Config{MinVersion: tls.VersionTLS12, GetCertificate: s.certificate}), "https"
}

func userCommand(a *cli.App) *cobra.Command {
	var mayAct, token bool
	c := &cobra.Command{
		Use:   "user NAME",
		Short: "Generate an entry for the users file",
		Long: `Generate a password and an entry for the users file (lockkeeper serve --users). The entry goes to
standard output, and contains only a hash of the password. The password goes to standard error,
and is not stored anywhere.

For an API client, use --token. The entry's second field is then the token itself, which the client
sends in a header: Authorization: Bearer TOKEN

Keep the file private: give it mode 600, and make the user that runs serve its owner.

To choose your own password, run htpasswd -nB NAME, and append a space and a role to its output:
look (read-only) or act.`,
		Example: `  touch users.txt && chmod 600 users.txt
  lockkeeper serve user ann --act >> users.txt
  lockkeeper serve user prometheus --token >> users.txt`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef("expected one user name; usage: %s NAME", c.CommandPath())
			}

			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			line, secret, err := users.NewLine(args[0], mayAct, token)
			if err != nil {
				return cli.Usagef("%w", err)
			}

			if !token {
				fmt.Fprintf(a.Stderr, "password for %s: %s\n", args[0], secret)
			}

			_, err = fmt.Fprintln(a.Stdout, line) // an entry must not be wrapped
			return err
		},
	}
	c.Flags().BoolVar(&mayAct, "act", false, "allow the user to perform actions (default: read-only)")
	c.Flags().BoolVar(&token, "token", false, "generate an API token instead of a password")
	return c
}
