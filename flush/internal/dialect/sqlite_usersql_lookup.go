package dialect

import "context"

func (b *sqliteBinding) narrow(ctx context.Context, search *missingRowSearch) error {
	search.render = b.bindText
	search.encode = b.encodeParameter
	return search.removeFound(ctx)
}
