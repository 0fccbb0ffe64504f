package doctor

import (
	"strings"
)

// checkPassword reports a password that other users can see, and a server that other hosts can use without one.
func checkPassword(f *Facts) []Finding {
	const risk = "anyone who can connect can acquire, break and delete locks, read all data, " +
		"and often take over the host"
	const setPassword = "a password (requirepass) locks out every client, replica (masterauth) and Sentinel (auth-pass) " +
		"that lacks it, so set one on all servers and in all of those together"
	switch {
	case f.HasPasswordInFlag:
		return []Finding{{
			Level: Note,
			What:  "the Redis password is on the command line",
			Why:   "other users on this host can see it with ps",
			Fix:   "remove it from --redis, here and in your services, and use --redis-password-file",
		}}
	case !f.Network.NoPassword:
		return pass("Redis requires a password")
	case !f.Network.Local:
		finding := Finding{
			Level: Warning,
			Code:  codePassword,
			What:  "Redis accepts connections from other hosts without a password",
			Why:   risk,
			Fix:   setPassword,
		}
		if f.Network.Public {
			finding.Level = Serious
		}

		return []Finding{finding}
	case f.Config["protected-mode"] == "":
		return nil
	case f.Config["protected-mode"] == "no" && !bindsOnlyToLoopback(f.Config["bind"]):
		return []Finding{{
			Level: Warning,
			Code:  codePassword,
			What:  "Redis has no password and allows connections from other hosts (protected-mode no)",
			Why:   risk,
			Fix: setPassword +
				". If nothing connects from another host or container, you can enable protected-mode instead",
		}}
	}

	return pass("no password, but only local connections are allowed")
}

// bindsOnlyToLoopback interprets the bind setting. Without any address, Redis listens on all interfaces.
func bindsOnlyToLoopback(bind string) bool {
	addresses := strings.Fields(bind)
	for _, address := range addresses {
		address = strings.TrimPrefix(address, "-") // marks an optional address
		if !strings.HasPrefix(address, "127.") && address != "::1" {
			return false
		}
	}

	return len(addresses) > 0
}

// checkEncryption reports a connection that others on the network can read.
func checkEncryption(f *Facts) []Finding {
	switch {
	case f.Network.SkipsVerify:
		return []Finding{{
			Level: Note,
			What:  "the connection is encrypted, but the server certificate is not verified (skip_verify)",
			Why:   "anyone on the network could impersonate the server and capture the password",
			Fix:   "if your provider offers a CA certificate, pass it with --redis-ca-file and remove skip_verify",
		}}
	case f.Network.TLS:
		return pass("TLS")
	case f.Network.Local:
		return pass("the connection is local to this host")
	}

	return []Finding{{
		Level: Note,
		What:  "the connection is not encrypted",
		Why:   "anyone who can intercept the traffic can read the password, and read or modify the data",
		Fix:   "on an untrusted network, enable TLS on the server (tls-port) and connect with rediss://",
		short: "the connection to Redis is not encrypted",
	}}
}
