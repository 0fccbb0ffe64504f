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

// An access has the flags about users and TLS.
type access struct {
	usersFile, userHeader string
	proxies               []string
	certFile, keyFile     string

	gate *users.Gate // nil if there are no users: every client may look
}

const (
	certFlag = "tls-cert"
	keyFlag  = "tls-key"
)

func (s *access) add(flags *pflag.FlagSet) {
	flags.StringVar(&s.usersFile, "users", "", "`file` of the users who may look, or act; read again when it changes")
	flags.StringVar(&s.userHeader, "user-header", "", "`name` of the header in which a proxy names the user that it has let in, such as X-Forwarded-User")
	flags.StringSliceVar(&s.proxies, "trust-proxy", nil, "`address` or network of that proxy, such as 10.0.0.5 or 10.0.0.0/24")
	flags.StringVar(&s.certFile, certFlag, "", "`file` with the certificate of the server, for https")
	flags.StringVar(&s.keyFile, keyFlag, "", "`file` with the key of that certificate, if it is a separate one")
}

// open checks the flags and reads the files.
func (s *access) open(log *slog.Logger, listen string) error {
	gate := &users.Gate{File: s.usersFile, Header: s.userHeader, Log: log}
	if (s.userHeader == "") != (len(s.proxies) == 0) {
		return cli.Usagef("--user-header and --trust-proxy need each other: any client could send that header, so it counts only from the proxy")
	}
	for _, proxy := range s.proxies {
		network, err := netip.ParsePrefix(proxy)
		if address, notAddress := netip.ParseAddr(proxy); notAddress == nil {
			network, err = address.Prefix(address.BitLen())
		}
		if err != nil {
			return cli.Usagef("--trust-proxy %s: write an address or a network, such as 10.0.0.5 or 10.0.0.0/24", cli.QuoteArg(proxy))
		}
		gate.Proxies = append(gate.Proxies, network.Masked())
	}
	if s.usersFile != "" || s.userHeader != "" {
		if err := gate.Open(); err != nil {
			return cli.Usagef("--users: %w", err)
		}
		s.gate = gate
	}
	if s.certFile != "" || s.keyFile != "" {
		if s.certFile == "" {
			return cli.Usagef("--%s: name the certificate too, with --%s", keyFlag, certFlag)
		}
		if _, err := s.certificate(nil); err != nil {
			return cli.Usagef("%w", err)
		}
	}
	return s.checkListen(log, listen)
}

// checkListen refuses an address that other machines can reach, unless there are users.
func (s *access) checkListen(log *slog.Logger, address string) error {
	host, _, err := net.SplitHostPort(address)
	var wrong *net.AddrError
	switch {
	case errors.As(err, &wrong):
		return cli.Usagef("--listen %s: %s; write an address and a port, as in --listen %s", cli.QuoteArg(address), wrong.Err, defaultListen)
	case err != nil:
		return cli.Usagef("--listen %s: %w", cli.QuoteArg(address), err)
	case host == "localhost" || net.ParseIP(host).IsLoopback():
		return nil
	case s.gate == nil:
		return cli.Usagef("--listen %s: other machines could reach this address, and look without a password. Make a user, and name the file:\n"+
			"  lockkeeper serve user NAME >> users.txt\n  lockkeeper serve --listen %s --users users.txt", cli.QuoteArg(address), text.ShellWord(address))
	case s.certFile == "" && s.usersFile != "":
		log.Warn("serve: passwords and tokens are sent without encryption; use --"+certFlag+", or a proxy with TLS", "listen", address)
	}
	return nil
}

// authenticate returns the check of each request's user, or nil if there are no users.
func (s *access) authenticate() func(http.Handler) http.Handler {
	if s.gate == nil {
		return nil
	}
	return s.gate.Authenticate
}

// certificate reads the certificate. The server calls it for each connection, so it needs no restart after a renewal.
func (s *access) certificate(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	return cli.ReadCertificate(certFlag, s.certFile, keyFlag, s.keyFile)
}

// withTLS returns a listener for https, or the given one if there is no certificate.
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
		Short: "Make the line of a user for the file of serve --users",
		Long: `Make the line of a user for the file of lockkeeper serve --users, with a new password. The
line goes to standard output, and has only a hash of the password. The password itself goes to
standard error, and is stored nowhere.

For a program, use --token. The second word of the line is then the token itself, and the program
sends it in a header: Authorization: Bearer TOKEN

For a password of your own, take the line of htpasswd -nB NAME, and add the word look or act.`,
		Example: `  lockkeeper serve user ann --act >> users.txt
  lockkeeper serve user prometheus --token >> users.txt`,
		Args: func(c *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef("which user? Name one: %s NAME", c.CommandPath())
			}
			return nil
		},
		RunE: func(_ *cobra.Command, args []string) error {
			line, secret, err := users.NewLine(args[0], mayAct, token)
			if err != nil {
				return cli.Usagef("%w", err)
			}
			if !token {
				fmt.Fprintf(a.Stderr, "the password of %s: %s\n", args[0], secret)
			}
			return a.Printf("%s\n", line)
		},
	}
	c.Flags().BoolVar(&mayAct, "act", false, "let the user act, and not only look")
	c.Flags().BoolVar(&token, "token", false, "make a token for a program instead of a password")
	return c
}
