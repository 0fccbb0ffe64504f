package cli

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"strings"

	"github.com/spf13/pflag"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/textfile"
)

// redisFlags holds the Redis address, authentication and TLS flags.
type redisFlags struct {
	urls         redisURLs
	passwordFile string

	sentinelUser, sentinelPasswordFile  string
	caFile, certFile, keyFile, certName string
}

// Names of the password file and TLS flags.
const (
	passwordFlag         = "redis-password-file"
	sentinelPasswordFlag = "redis-sentinel-password-file"

	caFlag       = "redis-ca-file"
	certFlag     = "redis-cert-file"
	keyFlag      = "redis-key-file"
	certNameFlag = "redis-server-name"
)

// rareFlags are listed only in lockkeeper --help, because they would double the length of each command's help.
var rareFlags = []string{caFlag, certFlag, keyFlag, certNameFlag, "redis-sentinel-user", sentinelPasswordFlag}

func (f *redisFlags) add(flags *pflag.FlagSet) {
	flags.Var(&f.urls, "redis", "Redis URL: redis://host:port, rediss:// for TLS, unix:///socket, "+
		"redis-sentinel://host,host/NAME, redis-cluster://host,host")
	flags.StringVar(&f.passwordFile, passwordFlag, "", "`file` containing the Redis password")
	flags.StringVar(&f.caFile, caFlag, "", "CA certificate `file` for Redis; replaces the system CAs")
	flags.StringVar(&f.certFile, certFlag, "", "client certificate `file` for mutual TLS")
	flags.StringVar(&f.keyFile, keyFlag, "", "private key `file`, if separate from the certificate")
	flags.StringVar(&f.certName, certNameFlag, "", "`name` in the server certificate, if not the hostname")
	flags.StringVar(&f.sentinelUser, "redis-sentinel-user", "", "Sentinel `username`")
	flags.StringVar(&f.sentinelPasswordFile, sentinelPasswordFlag, "", "`file` containing the Sentinel password")
}

type flagValue struct{ name, value string }

// exceptURL returns all Redis flags except --redis. None of their values contains a password.
func (f *redisFlags) exceptURL() []flagValue {
	return []flagValue{
		{passwordFlag, f.passwordFile},
		{caFlag, f.caFile},
		{certFlag, f.certFile},
		{keyFlag, f.keyFile},
		{certNameFlag, f.certName},
		{"redis-sentinel-user", f.sentinelUser},
		{sentinelPasswordFlag, f.sentinelPasswordFile},
	}
}

// Environment returns the environment for a child lockkeeper process. It passes global flags as variables, which keeps
// passwords off the child's command line.
func (a *App) Environment() (lines []string) {
	env := maps.Clone(a.Env)
	env[envRedis] = strings.Join(a.redis.urls, "") // Connect rejects multiple URLs
	env[envPrefix], env[envLogLevel], env[envLogFormat] = a.Prefix, a.logLevel, a.LogFormat
	for _, flag := range a.redis.exceptURL() {
		env[variableName("lockkeeper "+flag.name)] = flag.value
	}

	for name, value := range env {
		lines = append(lines, name+"="+value)
	}

	return lines
}

// UseRedis points the App at url, discards all other Redis flags and environment variables, and resets the prefix.
func (a *App) UseRedis(url string) {
	a.redis, a.RedisFlag, a.Prefix = redisFlags{urls: redisURLs{url}}, true, lockkeeper.DefaultPrefix
	maps.DeleteFunc(a.Env, func(name, _ string) bool { return strings.HasPrefix(name, envRedis) })
}

// setTLS applies the TLS flags to the options parsed from the URL.
func (f *redisFlags) setTLS(t *target) error {
	config := t.server.TLSConfig
	if config == nil {
		for _, flag := range []struct{ name, value string }{{caFlag, f.caFile}, {certFlag, f.certFile}, {keyFlag, f.keyFile}, {certNameFlag, f.certName}} {
			if flag.value != "" {
				return Usagef("--%s requires TLS: use rediss in the Redis URL, as in %s",
					flag.name, strings.Replace(forms[t.topology], "redis", "rediss", 1))
			}
		}

		return nil
	}

	config.MinVersion = tls.VersionTLS12
	config.ServerName = cmp.Or(f.certName, config.ServerName)

	if f.caFile != "" {
		text, err := textfile.ReadAnyEncoding(f.caFile)
		if err != nil {
			return Usagef("--%s %s: %w", caFlag, f.caFile, err)
		}

		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM(text) {
			return Usagef("--%s: %s contains no PEM certificate (-----BEGIN CERTIFICATE-----)", caFlag, f.caFile)
		}
	} else if !config.InsecureSkipVerify {
		// Left to crypto/tls, loading the system CAs counts against the first request's timeout, and can exceed
		// it on a busy host. If loading fails, RootCAs stays nil and the handshake reports the error.
		config.RootCAs, _ = x509.SystemCertPool()
	}

	if f.certFile == "" {
		if f.keyFile != "" {
			return Usagef("--%s requires --%s", keyFlag, certFlag)
		}

		return nil
	}

	if _, err := f.clientCertificate(nil); err != nil {
		return Usagef("%w", err)
	}

	config.GetClientCertificate = f.clientCertificate // read again for each connection: a process can outlive its certificate
	return nil
}

// clientCertificate loads the client certificate for mutual TLS.
func (f *redisFlags) clientCertificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	return ReadCertificate(certFlag, f.certFile, keyFlag, f.keyFile)
}

// ReadCertificate loads a certificate and its private key. If keyFile is "", certFile must contain both. The flag names
// are for error messages.
func ReadCertificate(certFlag, certFile, keyFlag, keyFile string) (*tls.Certificate, error) {
	certificate, err := textfile.ReadAnyEncoding(certFile)
	if err != nil {
		return nil, fmt.Errorf("--%s %s: %w", certFlag, certFile, err)
	}

	key := certificate
	if keyFile != "" {
		if key, err = textfile.ReadAnyEncoding(keyFile); err != nil {
			return nil, fmt.Errorf("--%s %s: %w", keyFlag, keyFile, err)
		}
	}

	pair, err := tls.X509KeyPair(certificate, key)
	if err != nil {
		return nil, fmt.Errorf("--%s and --%s: %w", certFlag, keyFlag, err)
	}

	return &pair, nil
}
