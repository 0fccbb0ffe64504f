package goredisconn

import (
	"context"
	"reflect"
	"slices"

	"github.com/redis/go-redis/v9"
)

// hooksSeePipelines reports whether every hook of client that handles single commands also handles pipelines. Any other
// hook would miss requests under load. If it rewrites keys, a lock would then have two keys, and so two holders.
func hooksSeePipelines(client redis.UniversalClient) bool {
	hooks, ok := hooksOf(client)
	return ok && !slices.ContainsFunc(hooks, ignoresPipelines)
}

func ignoresPipelines(hook redis.Hook) bool {
	if _, isOwn := hook.(reloadHook); isOwn {
		return false
	}

	single := func(context.Context, redis.Cmder) error { return nil }
	pipeline := func(context.Context, []redis.Cmder) error { return nil }
	return wraps(hook.ProcessHook(single), single) && !wraps(hook.ProcessPipelineHook(pipeline), pipeline)
}

// wraps reports whether a hook has returned its own function. A hook opts out by returning next or nil.
func wraps(returned, next any) bool {
	fn := reflect.ValueOf(returned)
	return !fn.IsNil() && fn.Pointer() != reflect.ValueOf(next).Pointer()
}

// hooksOf uses reflection, because go-redis has no accessor for hooks. ok is false if its fields have changed, which
// fails TestClusterHooksSeePipelinedRequests.
func hooksOf(client redis.UniversalClient) (hooks []redis.Hook, ok bool) {
	owner := fieldPointer(reflect.ValueOf(client), "hooksMixin")
	if state := fieldPointer(owner, "state"); state.IsValid() { // newer versions keep the hooks behind an atomic.Pointer
		load := state.Elem().MethodByName("Load")
		if !load.IsValid() {
			return nil, false
		}

		owner = load.Call(nil)[0]
	}

	slice := fieldPointer(owner, "slice")
	if !slice.IsValid() {
		return nil, false
	}

	return reflect.TypeAssert[[]redis.Hook](slice.Elem())
}

// fieldPointer returns a pointer to an unexported field of *owner, or the zero Value if there is no such field.
func fieldPointer(owner reflect.Value, name string) reflect.Value {
	if owner.Kind() != reflect.Pointer || owner.Elem().Kind() != reflect.Struct {
		return reflect.Value{}
	}

	field := owner.Elem().FieldByName(name)
	if !field.IsValid() {
		return field
	}

	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer())
}
