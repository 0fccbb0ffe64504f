package web

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// inQuery is a path placeholder for a name that is passed in the query string, as in locks/-?name=reports%2Fdaily. A slash
// isn't safe in a path even as %2F, because nginx decodes it, merges slashes and resolves dot segments before
// forwarding the request.
const inQuery = "-"

// nameKeys lists the route wildcards that contain names.
var nameKeys = []string{"schedule", "job", "name"}

// nameIn returns the value of a route wildcard, resolving the inQuery placeholder.
func nameIn(r *http.Request, key string) string {
	name := r.PathValue(key)
	if name != inQuery {
		return name
	}

	if query := r.URL.Query(); query.Has(key) {
		return query.Get(key)
	}

	return name
}

// namesInQuery returns the names that a request passes in its query string instead of its path.
func namesInQuery(r *http.Request) url.Values {
	names := url.Values{}
	for _, key := range nameKeys {
		if name := nameIn(r, key); name != r.PathValue(key) {
			names.Set(key, name)
		}
	}

	return names
}

// A target is the destination of a link or form.
type target struct {
	Path  string // relative to the home page
	Query url.Values
}

// newTarget fills the wildcards of a path, such as locks/{name}, with names.
func newTarget(pattern string, names ...string) target {
	parts, query := strings.Split(pattern, "/"), url.Values{}
	for i, part := range parts {
		if !strings.HasPrefix(part, "{") {
			continue
		}

		name := names[0]
		names, parts[i] = names[1:], url.PathEscape(name)
		if strings.ContainsAny(name, `/\`) || strings.Trim(name, ".") == "" { // browsers resolve dots
			parts[i] = inQuery
			query.Set(strings.Trim(part, "{}"), name)
		}
	}

	return target{strings.Join(parts, "/"), query}
}

// with returns a copy of t in which the given query parameters are set.
func (t target) with(parameters url.Values) target {
	t.Query = maps.Clone(t.Query)
	maps.Copy(t.Query, parameters)
	return t
}

func (t target) String() string {
	if len(t.Query) == 0 {
		return t.Path
	}

	return t.Path + "?" + t.Query.Encode()
}

// Links to pages, relative to the home page.

func schedulePath(name string) string { return newTarget("schedules/{schedule}", name).String() }
func flushPath(job string) string     { return newTarget("flush/{job}", job).String() }
func jobPath(name, job string) string { return newTarget(jobPattern, name, job).String() }

const jobPattern = "schedules/{schedule}/{job}"

// maxParts is the maximum number of segments in a path that rejoinNames tries to repair.
const maxParts = 24

// rejoinNames wraps mux so that routes still match after a proxy has decoded %2F in a name.
func rejoinNames(mux *http.ServeMux) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		joined, pattern, name := findSplitName(mux, r)
		switch {
		case joined == nil:
			mux.ServeHTTP(w, r)
		case strings.Contains(pattern, " /api/") || strings.Contains(pattern, " "+Checks):
			mux.ServeHTTP(w, joined)
		default:
			redirectToPage(w, r, pattern, name)
		}
	})
}

// findSplitName joins the fewest path segments needed to match a route. It returns nil if the path already matches, or
// if no join does.
func findSplitName(mux *http.ServeMux, r *http.Request) (joined *http.Request, pattern, name string) {
	parts := strings.Split(r.URL.EscapedPath(), "/")
	if _, pattern := mux.Handler(r); pattern != "" || len(parts) > maxParts || slices.Contains(parts[1:], "") {
		return nil, "", ""
	}

	joined = r.Clone(r.Context())
	for n := 2; n < len(parts); n++ {
		for from := len(parts) - n; from > 1; from-- {
			escaped := strings.Join(parts[from:from+n], "%2F")
			joined.URL.RawPath = strings.Join(slices.Concat(parts[:from], []string{escaped}, parts[from+n:]), "/")
			if _, pattern := mux.Handler(joined); slices.ContainsFunc(nameKeys, func(key string) bool { return strings.Contains(pattern, "{"+key+"}") }) {
				name, _ := url.PathUnescape(escaped) // EscapedPath has escaped it
				return joined, pattern, name
			}
		}
	}

	return nil, "", ""
}

// redirectToPage redirects to the URL that has the name in its query string. Relative links depend on the page's depth,
// which is unknown because the browser may have sent either slashes or %2F. The first redirect therefore replaces only
// the last segment, and each later one goes up a level.
func redirectToPage(w http.ResponseWriter, r *http.Request, pattern, name string) {
	key := strings.Trim(pattern[strings.LastIndexByte(pattern, '/')+1:], "{}") // the path of a page ends with its name
	to := target{"../" + inQuery, r.URL.Query()}
	if !to.Query.Has(key) || !strings.HasSuffix(name, "/"+inQuery) {
		to.Path = inQuery
		to.Query.Set(key, name)
	}

	redirect(w, to.String(), http.StatusFound)
}

// redirect sends a relative redirect. http.Redirect would make it absolute, losing any prefix that a proxy has
// stripped.
func redirect(w http.ResponseWriter, link string, status int) {
	w.Header().Set("Location", link)
	w.WriteHeader(status)
}

// runPath returns the link to a job's page with the output of a run.
func runPath(name, job, run string) string {
	return newTarget(jobPattern, name, job).with(url.Values{"run": {run}}).String()
}
