package cli

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"syscall"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Explain turns a Redis error into a one-sentence message with the server's address, the failure and the likely fix.
func (s *Server) Explain(err error) error {
	if err == nil || errors.Is(err, lockkeeper.ErrInvalid) {
		return err
	}

	var reply *lockkeeper.ReplyError
	var urlErr error
	responded := false
	if errors.As(err, &reply) && script.LacksCommand(reply.Message) || s.topology != OneServer {
		urlErr, responded = s.probeHosts()
	}

	if urlErr != nil {
		return Unavailable(urlErr)
	}

	if reply != nil {
		var cause error = reply
		if script.NeedsLogin(reply.Message) {
			cause = bareReplyError{reply}
		}

		return Unavailable(fmt.Errorf("the Redis server at %s rejected the request: %w%s", s.Address, cause, s.replyAdvice(reply)))
	}

	advice := cmp.Or(s.diagnose(err), s.likelyCause(err, responded))
	return Unavailable(fmt.Errorf("no answer from Redis at %s: %w; %s", s.Address, NetworkError(err), advice))
}

// A bareReplyError is a Redis error without the library's advice, which is meant for Go programs.
type bareReplyError struct{ reply *lockkeeper.ReplyError }

func (e bareReplyError) Error() string { return strings.TrimSuffix(e.reply.Message, ".") }
func (e bareReplyError) Unwrap() error { return e.reply }

// TimeoutError returns the error for a request that still has no response after the given time.
func (s *Server) TimeoutError(after time.Duration) error {
	if advice := s.diagnose(context.DeadlineExceeded); advice != "" {
		return Unavailable(fmt.Errorf("no answer from Redis at %s; %s", s.Address, advice))
	}

	responded := false
	if s.topology != OneServer {
		_, responded = s.probeHosts()
	}

	return Unavailable(fmt.Errorf("no answer from Redis at %s within %s; %s", s.Address, after, s.likelyCause(context.DeadlineExceeded, responded)))
}

// certificateAdvice returns the fix for a server certificate that failed verification, or "" for any other error.
func certificateAdvice(err error) string {
	const seeAlso = " (for self-signed certificates, see docs/operations/redis.md#tls)"
	var invalid x509.CertificateInvalidError
	switch {
	case errors.As(err, new(x509.HostnameError)):
		return "the server's certificate was issued for another hostname: specify that name with --" + certNameFlag + seeAlso
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return "check the validity period of the server's certificate and this host's clock"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the server's certificate is not trusted: specify its CA certificate with --" + caFlag + seeAlso
	}

	return ""
}

// diagnose returns advice if a misconfiguration explains why a request got no response, or "" otherwise.
//
// Client errors rarely reveal the cause, so until a server has responded once, it probes other ways of connecting. The
// probes send no password and take a few seconds at most.
func (s *Server) diagnose(err error) string {
	config := s.server.TLSConfig
	switch {
	case errors.Is(err, maxClientsError{}):
		return "the server is at its connection limit: close unused connections, or raise maxclients"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return certificateAdvice(err)
	case config != nil && s.requiresClientCert(err):
		return "the server requires a client certificate: specify it with --" + certFlag
	case s.connections == nil || s.connections.hasResponded.Load():
	case config != nil && s.respondsWithoutTLS("PING"): // a plaintext server never responds to a TLS handshake
		return "the server does not support TLS: use redis instead of rediss in the URL"
	case config != nil && s.topology != OneServer:
		return certificateAdvice(s.tlsHandshake(config))
	case config == nil && isHungUp(err) && s.respondsWithoutTLS("PING"):
		if !s.respondsWithoutTLS("HELLO") { // go-redis begins each connection with it
			return "this looks like a proxy such as twemproxy, because it accepts PING but disconnects on HELLO: point --redis at a Redis server"
		}
	case config == nil && s.connections.hasDialed.Load() && s.speaksTLS():
		return "the server requires TLS: use rediss instead of redis in the URL"
	}

	return ""
}

// isHungUp reports whether the server has closed the connection.
func isHungUp(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) }

// tlsHandshake performs a TLS handshake with the URL's first host, then disconnects.
func (s *Server) tlsHandshake(config *tls.Config) error {
	dialer := &net.Dialer{Timeout: min(max(s.server.ReadTimeout, serverTimeout), oneServerTimeout)}
	conn, err := tls.DialWithDialer(dialer, cmp.Or(s.server.Network, "tcp"), s.server.Addr, config)
	if err == nil {
		_ = conn.Close() // the connection was only a probe
	}

	return err
}

// speaksTLS reports whether the URL's first host presents a certificate, trusted or not.
func (s *Server) speaksTLS() bool {
	errSeen := errors.New("the server has sent a certificate")
	host, _, _ := net.SplitHostPort(s.server.Addr)
	err := s.tlsHandshake(&tls.Config{ServerName: host, InsecureSkipVerify: true, VerifyConnection: func(tls.ConnectionState) error { return errSeen }})
	return errors.Is(err, errSeen)
}

// respondsWithoutTLS reports whether a command gets any reply on a new connection without TLS.
func (s *Server) respondsWithoutTLS(command string) bool {
	conn, err := net.DialTimeout(cmp.Or(s.server.Network, "tcp"), s.server.Addr, serverTimeout)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // the connection was only a probe

	_ = conn.SetDeadline(time.Now().Add(max(s.server.ReadTimeout, serverTimeout)))
	if _, err := fmt.Fprintf(conn, "*1\r\n$%d\r\n%s\r\n", len(command), command); err != nil {
		return false
	}

	reply := make([]byte, 1)
	_, err = io.ReadFull(conn, reply)
	return err == nil && startsReply(reply[0])
}

// requiresClientCert reports whether a request failed because the server requires a client certificate.
//
// With TLS 1.3, the server sends that alert after the client has finished its handshake, and then disconnects. A later
// write fails without revealing the alert, so in that case we reconnect and only read.
func (s *Server) requiresClientCert(err error) bool {
	if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "write" && !failed.Timeout() {
		conn, dialErr := s.dialer()(context.Background(), "tcp", s.server.Addr)
		if dialErr != nil {
			return false
		}
		defer func() { _ = conn.Close() }() // the connection was only a probe

		_ = conn.SetDeadline(time.Now().Add(serverTimeout))
		_, err = conn.Read(make([]byte, 1))
	}

	return err != nil && strings.Contains(err.Error(), "certificate required")
}

// likelyCause suggests a reason for a network error. responded reports whether any host of a Sentinel or cluster URL
// has responded since the error.
func (s *Server) likelyCause(err error, responded bool) string {
	var timeout net.Error
	late := strings.Contains(err.Error(), context.DeadlineExceeded.Error()) || errors.As(err, &timeout) && timeout.Timeout()
	switch {
	case responded:
		return "the primary is not responding; a failover may be in progress"
	case errors.Is(err, io.EOF) && s.server.TLSConfig == nil:
		return "the server closed the connection; it may have shut down, or require TLS (rediss://)"
	case isHungUp(err) && s.server.TLSConfig != nil: // a full server can't give its reason before the handshake
		return "the server closed the connection; it may have shut down, or reached its connection limit (maxclients)"
	case s.topology == Sentinel:
		return "none of the Sentinels responded"
	case s.topology == Cluster:
		return "none of the nodes in the URL responded"
	case late:
		return "the server may be overloaded or blocked by a firewall"
	}

	return "check that Redis is running and that --redis is correct"
}

// replyAdvice returns a message suffix that suggests how to fix an error reply, or "".
func (s *Server) replyAdvice(reply *lockkeeper.ReplyError) string {
	// redis-cli reads redis://WORD@host as a password, so the username must not be shown.
	missingColon := "; the text before @ in the URL is read as a username: if it is the password, use " + s.otherURL(s.topology, ":PASSWORD@...")
	switch {
	case s.userOnly && script.NeedsLogin(reply.Message):
		return missingColon
	case s.userOnly && reply.Code == "WRONGPASS":
		return missingColon + ", otherwise check " + envPassword + " or --" + passwordFlag
	case script.NeedsLogin(reply.Message):
		return "; set " + envPassword
	case reply.Code == "WRONGPASS":
		return "; check the username and password (--redis-password-file overrides the URL, which overrides " + envPassword + ")"
	case s.topology == OneServer && script.IsMoved(reply.Message):
		return "; it is a Redis Cluster node: use --redis " + s.otherURL(Cluster, s.server.Addr)
	case script.LacksCommand(reply.Message) && strings.Contains(strings.ToLower(reply.Message), "wait"):
		return "; it can't wait for replicas: remove --" + ReplicasFlag
	case s.topology == OneServer && script.LacksCommand(reply.Message) && !strings.Contains(reply.Message, "script"):
		return "; if it is a Sentinel, use --redis " + s.otherURL(Sentinel, s.server.Addr+"/NAME")
	case s.topology == Cluster && strings.Contains(reply.Message, "SELECT is not allowed"):
		return "; this cluster supports only database 0: remove the database number from the URL"
	case s.topology == Cluster && strings.Contains(reply.Message, "DB index is out of range"):
		return "; the database number in the URL must be lower than the servers' cluster-databases setting"
	case s.topology == Cluster && strings.Contains(reply.Message, "cluster support disabled"):
		return "; it is not a cluster: use --redis " + s.otherURL(OneServer, s.server.Addr)
	}

	return ""
}

// NetworkError returns the network error inside an error, or the error itself.
func NetworkError(err error) error {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op
	}

	return err
}
