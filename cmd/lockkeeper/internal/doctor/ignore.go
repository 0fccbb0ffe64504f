package doctor

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
)

// ignoreCheck is the check that notes about unused codes are attributed to.
const ignoreCheck = "ignore"

// parseCodes returns the distinct values of --ignore. It rejects one that no warning can have.
func parseCodes(values []string) ([]Code, error) {
	var codes []Code
	for _, value := range values {
		code := Code(strings.TrimSpace(value))
		if code == "" || slices.Contains(codes, code) {
			continue
		}

		if err := code.validate(); err != nil {
			return nil, err
		}

		codes = append(codes, code)
	}

	return codes, nil
}

// validate checks the code's name, and that it has a subject if it needs one.
func (c Code) validate() error {
	name, named, hasColon := strings.Cut(string(c), ":")
	i := slices.IndexFunc(knownCodes, func(known codeInfo) bool { return known.name == Code(name) })
	if i < 0 {
		return cli.Usagef("--ignore %q: unknown code; copy the code that doctor prints below the warning", c)
	}

	want := knownCodes[i].subject
	if want == ofServer && hasColon || want != ofServer && named == "" {
		return cli.Usagef("--ignore %q: this code has the form %s%s; copy it from below the warning", c, name, want)
	}

	return nil
}

// accept turns the warnings with these codes into notes. A serious finding has no code, so it can't be accepted.
func (r *Report) accept(codes []Code) {
	for _, code := range codes {
		isUsed := false
		for i := range r.Findings {
			f := &r.Findings[i]
			if f.Code == code {
				f.Level, f.IsAccepted, isUsed = Note, true, true
			}
		}

		if !isUsed {
			r.Findings = append(r.Findings, r.describeUnused(code))
		}
	}

	r.judge()
}

// describeUnused returns the note about a code that matches nothing. That isn't an error, because warnings come and go
// with the data.
func (r *Report) describeUnused(code Code) Finding {
	note := Finding{
		Check: ignoreCheck,
		Level: Note,
		What:  "no warning has the code " + string(code),
		Fix:   "remove it from --ignore, unless other files or servers need it",
	}
	if r.Verdict == Serious {
		note.Why = "serious findings can't be ignored"
	}

	return note
}
