package web

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// A site is a lowercase hostname with an optional port.
type site struct{ name, port string }

func parseSite(host string) site {
	name, port, err := net.SplitHostPort(host)
	if err != nil {
		name = strings.Trim(host, "[]")
	}

	return site{strings.ToLower(strings.TrimSuffix(name, ".")), port}
}

// allowedSites is the parsed form of Config.Hosts.
type allowedSites []site

func parseSites(hosts []string) (sites allowedSites) {
	for _, host := range hosts {
		sites = append(sites, parseSite(host))
	}

	return sites
}

func (own allowedSites) hasName(name string) bool {
	return slices.ContainsFunc(own, func(s site) bool { return s.name == name })
}

// allowsHost reports whether a Host header is an IP address, localhost or a configured name.
func (own allowedSites) allowsHost(host string) bool {
	name := parseSite(host).name
	return net.ParseIP(name) != nil || name == "localhost" || own.hasName(name)
}

// rejectCrossOrigin protects against CSRF by rejecting state-changing requests that originate from another site.
//
// Over HTTPS, browsers identify these in Sec-Fetch-Site. Over HTTP they send only Origin, which net/http compares with
// Host. However, nginx replaces Host with this server's address or, with Debian's proxy_params, strips its port.
// Requests that fail that comparison are therefore rechecked with allowsOrigin.
func (own allowedSites) rejectCrossOrigin(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		why := "cross-origin request rejected: it was sent from another site"
		if u, err := url.Parse(r.Header.Get("Origin")); err == nil && u.Host != "" && r.Header.Get("Sec-Fetch-Site") == "" {
			origin := parseSite(u.Host)
			origin.port = cmp.Or(origin.port, map[string]string{"http": "80", "https": "443"}[u.Scheme])
			if own.allowsOrigin(origin, r) {
				next.ServeHTTP(w, r)
				return
			}

			why += fmt.Sprintf(". If %s is your reverse proxy, allow it with --host NAME:PORT (Config.Hosts in Go)", net.JoinHostPort(origin.name, origin.port))
		}

		http.Error(w, why, http.StatusForbidden)
	}))
	return protection.Handler(next)
}

// allowsOrigin reports whether an origin that differs from the Host header is this server's own, as seen through a proxy.
func (own allowedSites) allowsOrigin(origin site, r *http.Request) bool {
	if slices.ContainsFunc(own, func(s site) bool { return s.name == origin.name && s.port != "" }) {
		return slices.Contains(own, origin)
	}

	host := parseSite(r.Host)
	switch {
	case !isProxied(r):
		return false
	case host.name == origin.name:
		return host.port == "" || host.port == origin.port
	}

	return own.hasName(origin.name)
}

// isProxied reports whether a request shows signs of a proxy. A cross-origin page can't make a browser send any of
// them.
func isProxied(r *http.Request) bool {
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Forwarded-") || name == "X-Real-Ip" || name == "Forwarded" {
			return true
		}
	}

	local, isTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	lostPort := isTCP && local.Port != 80 && local.Port != 443 && parseSite(r.Host).port == ""
	return lostPort || !r.ProtoAtLeast(1, 1) // nginx speaks HTTP/1.0 by default
}
