package flush

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// checkNullParameters keeps "SET likes = likes + :likes" from writing NULL if a consumed hash has only new views.
func (m *Mapping) checkNullParameters(errs *problems, mapper *rows.Mapper) {
	columns := m.allColumns()
	for _, i := range mapper.NullableParameters() {
		if err := dialect.CheckNullParameter(m.SQL, m.columnNames(), i); err != nil {
			at := columns[i].at("default")
			at.IsMissing = true
			errs.addf(at, "%w", err)
		}
	}
}
