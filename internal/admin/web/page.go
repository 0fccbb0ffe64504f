package web

import (
	"bytes"
	"embed"
	"html/template"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

//go:embed templates assets
var files embed.FS

// pagePolicy allows pages to load only files of this server: https://www.w3.org/TR/CSP3/
const pagePolicy = "default-src 'none'; style-src 'self'; script-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"

// A page is the data of the template "page".
type page struct {
	Title     string
	Crumb     string // a shorter name for the navigation; defaults to Title
	Root      string // the relative path of the first page
	Here      target // this page
	User      user
	Redis     monitor.Redis
	States    []monitor.State
	Result    *result // of an action
	Trail     []link  // to the pages between the first one and this one
	At        time.Time
	Urgent    int  // how many states need attention on all pages together
	Refresh   int  // in seconds; 0 is never
	NoRefresh bool // the page is never refreshed: a question is about what the user has seen
	Body      string
	Data      any

	IsForeign bool // it is about the locks of other libraries
	isLive    bool // it has the output of runs, which has to be less than two seconds old
}

type link struct{ Path, Name string }

// An interval is how often browsers refresh a page.
type interval struct {
	Seconds int
	Name    string
}

// Intervals are the ones that users may choose. Any other one could make a page useless. The first is the default.
func (p *page) Intervals() []interval {
	usual := interval{2, "every 2 s"}
	if p.isLive {
		usual = interval{1, "every second"}
	}

	return []interval{usual, {10, "every 10 s"}, {60, "every minute"}, {0, "off"}}
}

// prepare sets the fields that all pages need. Links are relative, so that pages work below any
// prefix.
func (h *handler) prepare(p *page, r *http.Request) {
	p.Here = target{strings.TrimPrefix(r.URL.EscapedPath(), "/"), namesInQuery(r)}
	if p.IsForeign {
		p.Here.Query.Set(foreignParameter, "true")
	}

	p.Root = "./" + strings.Repeat("../", strings.Count(p.Here.Path, "/"))
	p.User, p.Redis, p.At = userOf(r.Context()), h.collector.Redis(r.Context()), time.Now().UTC()
	p.Result, p.Urgent = h.results.of(r), h.collector.Urgent()
	if p.NoRefresh {
		return
	}

	p.Refresh = p.Intervals()[0].Seconds
	if n, err := strconv.Atoi(r.FormValue("refresh")); err == nil && slices.ContainsFunc(p.Intervals(), func(i interval) bool { return i.Seconds == n }) {
		p.Refresh = n
	}
}

// Elsewhere returns how many states need attention, if this page says that all is well.
func (p *page) Elsewhere() int {
	if p.NoRefresh || len(p.States) == 0 || p.States[0].Fails {
		return 0
	}

	return p.Urgent
}

// TabTitle begins with the most urgent state, since a tab is narrow.
func (p *page) TabTitle() string {
	switch {
	case !p.Redis.Answers:
		return monitor.StateUnreachable + " - " + p.Title
	case len(p.States) > 0:
		return p.States[0].Name + " - " + p.Title
	}

	return p.Title
}

// write sends the page. If the template of its body fails, the page shows the reason instead; see Part.
func (p *page) write(w http.ResponseWriter, status int) {
	w.Header().Set("Content-Security-Policy", pagePolicy)
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	var all bytes.Buffer
	if err := templates.ExecuteTemplate(&all, "page", p); err != nil {
		http.Error(w, "this page failed to render: "+err.Error(), http.StatusInternalServerError)
		return
	}

	w.WriteHeader(status)
	_, _ = w.Write(all.Bytes()) // the client may have gone
}

// Part returns the HTML of a template, or of the reason why it has failed.
func (p *page) Part(name string) (template.HTML, error) {
	var b bytes.Buffer
	if err := templates.ExecuteTemplate(&b, name, p); err != nil {
		b.Reset()
		if err := templates.ExecuteTemplate(&b, "broken", text.Line(err.Error())); err != nil {
			return "", err
		}
	}

	return template.HTML(b.String()), nil //nolint:gosec // the templates have escaped it
}

// An overview is the data of the template "overview".
type overview struct {
	*monitor.Overview
	Actions []monitor.Action // of users
}

func (h *handler) homePage(w http.ResponseWriter, r *http.Request) {
	o := h.collector.Overview(r.Context())
	actions := h.collector.Actions(r.Context(), maxListed)
	p := &page{Title: "Lockkeeper", Body: "overview", Data: &overview{o, actions.Value}, States: o.Summary()}
	h.prepare(p, r)
	p.Redis = o.Redis
	p.write(w, http.StatusOK)
}

// assets serves the style sheet, the script and the icon.
func (h *handler) assets(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "no-cache")
	http.ServeFileFS(w, r, files, "assets/"+r.PathValue("file"))
}
