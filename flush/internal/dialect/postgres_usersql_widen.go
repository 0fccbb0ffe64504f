package dialect

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// The error for a function call lists all argument types, so a castSearch takes any change to them for progress. It
// narrows the first argument of f(double precision, integer) on its way to the second:
//
//	f($1::double precision, $2::bigint)   fails
//	f($1::real, $2::integer)              succeeds, but rounds $1
//
// Searching in another order would select other overloads for existing mappings. Instead, the lossy casts are widened
// afterward, as far as the statement still calls the same user-defined functions. The server's rules for that are in
// https://www.postgresql.org/docs/current/typeconv-func.html.

// timestamptzArgument is the cast for a time that goes directly to a timestamptz argument. No time zone can shift it,
// so it is spelled differently from the cast that makes usesLocalZone choose UTC.
const timestamptzArgument = "::timestamptz(6)"

// widenCasts widens the lossy casts of a successful search. previous has those of the last binding, if any.
func (c *castSearch) widenCasts(ctx context.Context, previous castChoice) error {
	// Casts that silently alter a value are always checked again, in case a migration has changed the function.
	lossy := []string{"::real", "::timestamp"}
	if !slices.Equal(c.casts, previous) {
		lossy = append(lossy, "::smallint", "::integer")
	}

	for n, i := range c.statement.ParamTokens() {
		if slices.Contains(lossy, c.casts[n]) {
			if err := c.widenCast(ctx, n, c.statement.ArgumentsAround(i)); err != nil {
				return err
			}
		}
	}
	return nil
}

// widenCast widens the cast of parameter n step by step, until the server rejects it. args contain the parameter.
func (c *castSearch) widenCast(ctx context.Context, n int, args []usersql.Argument) error {
	arg, err := findDeclaredArgument(ctx, c.tx, args)
	if err != nil {
		return err
	}

	for wider, ok := arg.widerCast(c.casts[n]); ok; wider, ok = arg.widerCast(wider) {
		if replaced, err := c.replaceCast(ctx, n, wider); !replaced {
			return err
		}
	}
	return nil
}

// A declaredArgument is an argument of a user-defined function or procedure.
type declaredArgument struct {
	types        []string // its type in each overload, as named in pg_type
	isExpression bool
}

// widerCast returns the next wider cast. ok is false if there is none, or if it might select another overload.
func (a declaredArgument) widerCast(cast string) (wider string, ok bool) {
	has := func(typeName string) bool { return slices.Contains(a.types, typeName) }

	// Without an exact match, an integer selects the float8 overload, so widening must not create one.
	switch cast {
	case "::smallint":
		return "::integer", !has("int2") && (!has("float8") || !has("int4"))
	case "::integer":
		return "::bigint", !has("int4") && (!has("float8") || !has("int8"))
	case "::real":
		return "::double precision", !has("float4")
	case "::timestamp":
		isShifted := has("timestamptz") && !has("timestamp")
		if a.isExpression {
			return "::timestamptz", isShifted
		}
		return timestamptzArgument, isShifted
	}
	return "", false
}

// argumentTypesQuery lists the types of one argument in the overloads of the function $1.$2 that accept $3 arguments.
// The argument has the name $4, or else the index $5. Domains and arrays count as their underlying types.
// Only the caller of a procedure passes output arguments.
const argumentTypesQuery = `WITH RECURSIVE args AS (
  SELECT a.name, a.type, pronargdefaults AS defaults, provariadic <> 0 AS is_variadic,
    row_number() OVER (PARTITION BY p.oid ORDER BY a.n) AS n, count(*) OVER (PARTITION BY p.oid) AS total
  FROM pg_proc p JOIN pg_namespace s ON s.oid = pronamespace,
    unnest(proargnames, coalesce(proallargtypes, proargtypes::oid[]), proargmodes) WITH ORDINALITY AS a (name, type, mode, n)
  WHERE proname = $2::text::name AND nspname <> 'pg_catalog'
    AND CASE WHEN $1::text = '' THEN nspname = ANY (current_schemas(false)) ELSE nspname = $1::text::name END
    AND (prokind = 'p' OR coalesce(a.mode, 'i') NOT IN ('o', 't'))),
types (oid) AS (
  SELECT type FROM args WHERE $3::int >= total - defaults AND ($3::int <= total OR is_variadic)
    AND CASE WHEN $4::text = '' THEN n = least($5::int + 1, total) ELSE name = $4::text END
  UNION SELECT greatest(typbasetype, typelem) FROM types JOIN pg_type USING (oid))
SELECT typname::text FROM types JOIN pg_type USING (oid)`

// findDeclaredArgument returns the first of args that belongs to a user-defined function, or the zero value.
func findDeclaredArgument(ctx context.Context, q Queryer, args []usersql.Argument) (declaredArgument, error) {
	for _, arg := range args {
		schema, _ := nameInCatalog(arg.Schema)
		function, _ := nameInCatalog(arg.Function)
		name, _ := nameInCatalog(arg.Name)
		types, err := queryColumn[string](ctx, q, argumentTypesQuery, schema, function, arg.Count, name, arg.Index)
		if err != nil || len(types) > 0 {
			return declaredArgument{types: types, isExpression: arg.IsExpression}, err
		}
	}
	return declaredArgument{}, nil
}
