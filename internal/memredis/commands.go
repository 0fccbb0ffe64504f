package memredis

import (
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"
)

const many = math.MaxInt

// commands are all that the server knows. The numbers of arguments include the key.
var commands = map[string]struct {
	minArgs, maxArgs int
	run              func(s *Server, args []string) any
}{
	"TIME":    {0, 0, readTime},
	"INFO":    {0, many, func(s *Server, _ []string) any { return s.Info() }},
	"PUBLISH": {2, 2, func(s *Server, a []string) any { s.Publish(a[0], a[1]); return s.Subscribers(a[0]) }},
	"PUBSUB":  {2, 2, countSubscribers},
	"DBSIZE":  {0, 0, func(s *Server, _ []string) any { return len(s.liveKeys()) }},
	"SCAN":    {1, 5, func(s *Server, a []string) any { return []any{"0", filterScan(s.liveKeys(), a)} }},

	"EXISTS":   {1, many, countKeys},
	"DEL":      {1, many, deleteKeys},
	"UNLINK":   {1, many, deleteKeys},
	"TYPE":     {1, 1, readKind},
	"RENAME":   {2, 2, renameKey},
	"EXPIRE":   {2, 3, expireIn(time.Second)},
	"PEXPIRE":  {2, 3, expireIn(time.Millisecond)},
	"EXPIREAT": {2, 3, func(s *Server, a []string) any { return s.setExpiry(a, time.Unix(parseInt(a[1]), 0)) }},
	"PERSIST":  {1, 1, removeTTL},
	"PTTL":     {1, 1, readTTL},

	"GET":         {1, 1, getString},
	"MGET":        {1, many, getStrings},
	"GETDEL":      {1, 1, func(s *Server, a []string) any { text := getString(s, a); s.Delete(a[0]); return text }},
	"GETRANGE":    {3, 3, on(String, func(v *Value, a []string) any { i, j := parseRange(a, len(v.Text)); return v.Text[i:j] })},
	"SET":         {2, many, setString},
	"SETEX":       {3, 3, func(s *Server, a []string) any { return setString(s, []string{a[0], a[2], "EX", a[1]}) }},
	"PSETEX":      {3, 3, func(s *Server, a []string) any { return setString(s, []string{a[0], a[2], "PX", a[1]}) }},
	"GETSET":      {2, 2, func(s *Server, a []string) any { return setString(s, []string{a[0], a[1], "GET"}) }},
	"APPEND":      {2, 2, appendString},
	"SETNX":       {2, 2, func(s *Server, a []string) any { return setString(s, []string{a[0], a[1], "NX"}) != nil }},
	"INCR":        {1, 1, func(s *Server, a []string) any { return s.addToString(a[0], addInt(1)) }},
	"DECR":        {1, 1, func(s *Server, a []string) any { return s.addToString(a[0], addInt(-1)) }},
	"INCRBY":      {2, 2, func(s *Server, a []string) any { return s.addToString(a[0], addInt(parseInt(a[1]))) }},
	"DECRBY":      {2, 2, func(s *Server, a []string) any { return s.addToString(a[0], addInt(-parseInt(a[1]))) }},
	"INCRBYFLOAT": {2, 2, func(s *Server, a []string) any { return s.addToString(a[0], addFloat(a[1])) }},

	"PFADD":   {1, many, addToHyperLogLog},
	"PFCOUNT": {1, many, countHyperLogLogs},

	"HGET":         {2, 2, on(Hash, func(v *Value, a []string) any { return v.getField(a[0]) })},
	"HEXISTS":      {2, 2, on(Hash, func(v *Value, a []string) any { return v.getField(a[0]) != nil })},
	"HMGET":        {2, many, on(Hash, getFields)},
	"HLEN":         {1, 1, on(Hash, countElements)},
	"HKEYS":        {1, 1, on(Hash, func(v *Value, _ []string) any { return v.fieldNames() })},
	"HGETALL":      {1, 1, on(Hash, func(v *Value, _ []string) any { return v.fieldPairs(v.fieldNames()) })},
	"HSCAN":        {2, 6, scanElements(Hash)},
	"HSET":         {3, many, on(Hash, setFields)},
	"HMSET":        {3, many, on(Hash, func(v *Value, a []string) any { setFields(v, a); return statusOK })},
	"HSETNX":       {3, 3, on(Hash, func(v *Value, a []string) any { return v.getField(a[0]) == nil && setFields(v, a) == 1 })},
	"HDEL":         {2, many, on(Hash, forEach(func(v *Value, field string) { delete(v.Fields, field) }))},
	"HINCRBY":      {3, 3, on(Hash, func(v *Value, a []string) any { return v.addToField(a[0], addInt(parseInt(a[1]))) })},
	"HINCRBYFLOAT": {3, 3, on(Hash, func(v *Value, a []string) any { return v.addToField(a[0], addFloat(a[1])) })},

	"SCARD":     {1, 1, on(Set, countElements)},
	"SMEMBERS":  {1, 1, on(Set, func(v *Value, _ []string) any { return v.Members })},
	"SISMEMBER": {2, 2, on(Set, func(v *Value, a []string) any { _, found := v.findMember(a[0]); return found })},
	"SSCAN":     {2, 6, scanElements(Set)},
	"SADD":      {2, many, on(Set, forEach((*Value).addMember))},
	"SREM":      {2, many, on(Set, forEach((*Value).removeMember))},
	"SPOP":      {1, 2, on(Set, popFirst)},

	"ZCARD":   {1, 1, on(SortedSet, countElements)},
	"ZSCORE":  {2, 2, on(SortedSet, getScore)},
	"ZRANK":   {2, 2, on(SortedSet, getRank)},
	"ZRANGE":  {3, 4, on(SortedSet, getRange)},
	"ZSCAN":   {2, 6, scanElements(SortedSet)},
	"ZADD":    {3, many, on(SortedSet, setScores)},
	"ZINCRBY": {3, 3, on(SortedSet, addToScore)},
	"ZREM":    {2, many, on(SortedSet, forEach((*Value).removeMember))},

	"ZREMRANGEBYRANK":  {3, 3, on(SortedSet, removeByRank)},
	"ZREMRANGEBYSCORE": {3, 3, on(SortedSet, removeByScore)},

	"LREM":   {3, 3, on(List, removeElements)},
	"LSET":   {3, 3, on(List, setElement)},
	"LLEN":   {1, 1, on(List, countElements)},
	"LRANGE": {3, 3, on(List, getRange)},
	"LPUSH": {2, many, on(List, func(v *Value, a []string) any {
		slices.Reverse(a)
		v.Members = slices.Concat(a, v.Members)
		return v.Len()
	})},
	"RPUSH": {2, many, on(List, func(v *Value, a []string) any { v.Members = append(v.Members, a...); return v.Len() })},
	"LPOP":  {1, 2, on(List, popFirst)},
	"RPOP":  {1, 2, on(List, popLast)},
	"LTRIM": {3, 3, on(List, func(v *Value, a []string) any {
		i, j := parseRange(a, v.Len())
		v.Members = v.Members[i:j]
		return statusOK
	})},

	"XLEN":      {1, 1, on(Stream, countElements)},
	"XRANGE":    {3, 5, on(Stream, func(v *Value, a []string) any { return v.getEntries(a[0], a[1], a[2:], slices.All) })},
	"XREVRANGE": {3, 5, on(Stream, func(v *Value, a []string) any { return v.getEntries(a[1], a[0], a[2:], slices.Backward) })},
	"XADD":      {4, many, addEntry},
	"XTRIM":     {3, 6, on(Stream, trimEntries)},

	"XGROUP":     {4, 4, changeGroup},
	"XINFO":      {2, 2, describeGroups},
	"XREADGROUP": {8, 8, deliverEntries},
	"XPENDING":   {2, 5, on(Stream, listPending)},
	"XACK":       {3, many, on(Stream, acknowledgeEntries)},
}

func readTime(s *Server, _ []string) any {
	return []string{strconv.FormatInt(s.now.Unix(), 10), strconv.Itoa(s.now.Nanosecond() / 1000)}
}

func defaultInfo() string {
	return "run_id:" + ID + "\r\nmaster_replid:" + ID + "\r\nmaster_replid2:0000000000\r\nconnected_slaves:0\r\ncluster_enabled:0\r\n"
}

func countSubscribers(s *Server, args []string) any {
	require(strings.EqualFold(args[0], "NUMSUB"), badSyntax)
	return []any{args[1], s.Subscribers(args[1])}
}

// filterScan keeps the names that a scan with this cursor and these options returns.
func filterScan(names, args []string) []string {
	require(args[0] == "0" && len(args)%2 == 1, badSyntax)
	for option := range slices.Chunk(args[1:], 2) {
		if strings.EqualFold(option[0], "COUNT") {
			continue
		}

		require(strings.EqualFold(option[0], "MATCH"), badSyntax)
		names = slices.DeleteFunc(names, func(name string) bool {
			matches, err := Match(option[1], name)
			require(err == nil, badSyntax)
			return !matches
		})
	}

	return names
}

func countKeys(s *Server, keys []string) any {
	return len(slices.DeleteFunc(keys, func(key string) bool { return s.find(key) == nil }))
}

func deleteKeys(s *Server, keys []string) any {
	n := 0
	for _, key := range keys {
		if s.find(key) != nil {
			s.Delete(key)
			n++
		}
	}

	return n
}

func readKind(s *Server, args []string) any {
	if v := s.find(args[0]); v != nil {
		return status(v.Kind)
	}

	return status(None)
}

func renameKey(s *Server, args []string) any {
	v := s.find(args[0])
	require(v != nil, "ERR no such key")
	s.Delete(args[0])
	s.values[args[1]] = v
	return statusOK
}

// parseExpiry returns the end of a TTL, which may be longer than a time.Duration.
func (s *Server) parseExpiry(ttl string, unit time.Duration) time.Time {
	n, perSecond := parseInt(ttl), int64(time.Second/unit)
	require(n < math.MaxInt64/unit.Milliseconds()-s.now.UnixMilli(), badInteger)
	if n < int64(math.MaxInt64/unit) {
		return s.now.Add(time.Duration(max(n, 0)) * unit)
	}

	return time.Unix(s.now.Unix()+n/perSecond, 0)
}

func expireIn(unit time.Duration) func(*Server, []string) any {
	return func(s *Server, args []string) any { return s.setExpiry(args, s.parseExpiry(args[1], unit)) }
}

// setExpiry takes the arguments of EXPIRE, and reports whether it has set the time.
func (s *Server) setExpiry(args []string, expires time.Time) bool {
	option := strings.ToUpper(strings.Join(args[2:], ""))
	require(option == "" || option == "NX" || option == "XX", badSyntax)
	v := s.find(args[0])
	if v == nil || (option != "" && v.Expires.IsZero() != (option == "NX")) {
		return false
	}

	v.Expires = expires
	s.find(args[0]) // deletes the key if that time has passed, so that no step back of the clock revives it
	return true
}

func removeTTL(s *Server, args []string) any {
	v := s.find(args[0])
	if v == nil || v.Expires.IsZero() {
		return false
	}

	v.Expires = time.Time{}
	return true
}

func readTTL(s *Server, args []string) any {
	switch v := s.find(args[0]); {
	case v == nil:
		return -2
	case v.Expires.IsZero():
		return -1
	default:
		return v.Expires.Sub(s.now).Round(time.Millisecond).Milliseconds()
	}
}

func getString(s *Server, args []string) any {
	if s.find(args[0]) == nil {
		return nil
	}

	return s.open(args[0], String).Text
}

func setString(s *Server, args []string) any {
	old, v := s.find(args[0]), &Value{Kind: String, Text: args[1]}
	var ifWritten, ifSkipped any = statusOK, nil
	writes := true
	for i := 2; i < len(args); i++ {
		switch option := strings.ToUpper(args[i]); option {
		case "NX", "XX":
			writes = (old == nil) == (option == "NX")
		case "GET":
			ifWritten = getString(s, args)
			ifSkipped = ifWritten
		case "KEEPTTL":
			if old != nil {
				v.Expires = old.Expires
			}
		case "PXAT":
			i++
			require(i < len(args), badSyntax)
			v.Expires = time.UnixMilli(parseInt(args[i]))
		case "EX", "PX":
			i++
			require(i < len(args), badSyntax)
			unit := time.Millisecond
			if option == "EX" {
				unit = time.Second
			}

			v.Expires = s.parseExpiry(args[i], unit)
			require(v.Expires.After(s.now), "ERR invalid expire time in 'set' command")
		default:
			return badSyntax
		}
	}

	if !writes {
		return ifSkipped
	}

	s.values[args[0]] = v
	return ifWritten
}

func appendString(s *Server, args []string) any {
	v := s.open(args[0], String)
	v.Text += args[1]
	s.values[args[0]] = v
	return len(v.Text)
}

// An adder adds to a stored number. It returns the sum as it is stored, and as a reply.
type adder func(stored string) (sum string, reply any)

func addInt(step int64) adder {
	return func(stored string) (string, any) {
		n := parseInt(stored)
		require((n+step > n) == (step > 0), "ERR increment or decrement would overflow")
		return strconv.FormatInt(n+step, 10), n + step
	}
}

// addFloat computes with the 64 bits of C's long double, as Redis does on x86, so 0.1 and 0.2 make 0.3.
func addFloat(step string) adder {
	return func(stored string) (string, any) {
		total := new(big.Float)
		for _, text := range []string{stored, step} {
			f, _, err := big.ParseFloat(text, 10, 64, big.ToNearestEven)
			require(err == nil && !math.IsInf(parseFloat(text), 0), badFloat)
			total.Add(total, f)
		}

		sum := strings.TrimSuffix(strings.TrimRight(total.Text('f', 17), "0"), ".")
		return sum, sum
	}
}

func (s *Server) addToString(key string, add adder) (reply any) {
	v := s.open(key, String)
	if s.find(key) == nil {
		v.Text = "0"
	}

	v.Text, reply = add(v.Text)
	s.values[key] = v
	return reply
}

// getStrings runs MGET, for which a key of another type is missing.
func getStrings(s *Server, keys []string) any {
	texts := make([]any, len(keys))
	for i, key := range keys {
		if v := s.find(key); v != nil && v.Kind == String {
			texts[i] = v.Text
		}
	}

	return texts
}
