package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// A name with a slash is not safe in a path, even as %2F: nginx decodes it, merges slashes and resolves dots before it
// passes the path on. So links have inQuery in the place of such a name, and the name in their query, as in
// locks/-?name=reports%2Fdaily.
const inQuery = "-"

// nameKeys are the wildcards of the paths that stand for names.
var nameKeys = []string{"schedule", "job", "name"}

// nameIn returns the name that a request has for a wildcard of its path.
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

// namesInQuery returns the names that a request has in its query instead of its path.
func namesInQuery(r *http.Request) url.Values {
	names := url.Values{}
	for _, key := range nameKeys {
		if name := nameIn(r, key); name != r.PathValue(key) {
			names.Set(key, name)
		}
	}

	return names
}

// A target is where a link or a form leads.
type target struct {
	Path  string // from the first page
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

func (t target) String() string {
	if len(t.Query) == 0 {
		return t.Path
	}

	return t.Path + "?" + t.Query.Encode()
}

// Links to pages, from the first one.

func schedulePath(name string) string { return newTarget("schedules/{schedule}", name).String() }
func flushPath(job string) string     { return newTarget("flush/{job}", job).String() }
func jobPath(name, job string) string { return newTarget(jobPattern, name, job).String() }

const jobPattern = "schedules/{schedule}/{job}"

// maxParts is the largest number of parts of a path in which rejoinNames looks for a name.
const maxParts = 24

// rejoinNames serves a mux, and also finds the route of a path in which a proxy has decoded the %2F of a name.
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

// findSplitName joins as few parts of a path without a route as needed to find one. It returns nil if the path has a
// route already, or if no joining helps.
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

// redirectToPage sends a browser to the link that has the name in its query. A page needs to know its depth for its
// relative links, and the browser may have sent slashes or %2F. So the first redirect replaces only the last part of
// the browser's path, and each further one goes up a level.
func redirectToPage(w http.ResponseWriter, r *http.Request, pattern, name string) {
	key := strings.Trim(pattern[strings.LastIndexByte(pattern, '/')+1:], "{}") // the path of a page ends with its name
	to := target{"../" + inQuery, r.URL.Query()}
	if !to.Query.Has(key) || !strings.HasSuffix(name, "/"+inQuery) {
		to.Path = inQuery
		to.Query.Set(key, name)
	}

	redirect(w, to.String(), http.StatusFound)
}

// redirect answers with a relative link. http.Redirect would make it absolute, without the prefix that a proxy has removed.
func redirect(w http.ResponseWriter, link string, status int) {
	w.Header().Set("Location", link)
	w.WriteHeader(status)
}
