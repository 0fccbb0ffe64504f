-- Closing a mutex that Redis has lost. Requires read.lua and fence.lua.
--
-- After a restart, a failover or FLUSHDB, the lock can be free while its holder is still working. A waiter that has seen
-- that holder then writes a placeholder, 'lk1:lost.OWNER:FENCE:SINCE:', which every client treats as a held lock. OWNER
-- and FENCE are the holder's. The holder can't renew the placeholder, but its release removes it (see release.lua).
--
-- A free lock normally means that the holder has finished, so this needs proof that Redis went back to an earlier state:
--   * The counter is missing or below the holder's token. Polls keep it from expiring (see keepCounter).
--   * The waiter's queue entry is older than its last poll. A missing entry proves nothing, because handoffs remove the
--     entries of unresponsive waiters.
--   * The counter expires sooner than it did after that poll. This detects a snapshot that is older than the waiter, or
--     so old that the queue has expired in it.

-- closeLostLock handles a poll by the owner token caller. sighting is 'FENCE:CLOSE_MS:ENTRY_EXPIRY:lk1:OWNER:':
--   FENCE, OWNER   those of the last holder or placeholder that the caller saw
--   CLOSE_MS       how long that holder may keep working
--   ENTRY_EXPIRY   a lower bound for EXPIRES_AT in the caller's queue entry (see queue.lua)
local function closeLostLock(keys, now, caller, sighting)
  local RESERVED_TOKENS = 65536 -- as in handoff.lua
  local COUNTER_SLACK_MS = 15000 -- keepCounter's interval, plus more than the time from a poll to ENTRY_EXPIRY
  local seenDigits, closeMs, entryExpiry, seenOwner = string.match(sighting, '^(%d+):(%d+):(%d+):lk1:(.+):$')
  local seenFence = tonumber(seenDigits)
  if string.sub(seenOwner, 1, 5) == 'lost.' then
    seenOwner = string.sub(seenOwner, 6)
  end
  local placeholder = 'lost.' .. seenOwner

  local function extendTo(ttlMs)
    if redis.call('PTTL', keys.lock) < ttlMs then
      redis.call('PEXPIRE', keys.lock, string.format('%.0f', ttlMs))
    end
  end

  local value = readOrEmpty('GET', keys.lock)
  local owner, fence, since = string.match(value or '', '^lk1:([^:]+):(%d+):(%d+):')
  if owner == placeholder then -- the waiter that closed the lock may have seen a shorter TTL
    extendTo(math.max(closeMs - math.max(now - since, 0) / 1000, 1))
    return
  end

  -- A foreign lock or a later holder stays. An earlier holder comes from a snapshot, and has finished.
  local isEarlier = owner and tonumber(fence) < seenFence
  if value and owner ~= seenOwner and not isEarlier then
    return
  end

  local counter = readCounter(keys.counter)
  local expiresAt = string.match(readOrEmpty('HGET', keys.waiters, caller) or '', '^%d+')
  local isEntryOld = expiresAt and tonumber(expiresAt) < tonumber(entryExpiry)
  local counterTtlMs = redis.call('PTTL', keys.counter)
  local hasLaterGrant = counter >= seenFence + RESERVED_TOKENS -- on a fast path, that sets the TTL of its own client
  local isCounterOld = not hasLaterGrant and counterTtlMs >= 0
    and counterTtlMs < FENCE_TTL_MS - COUNTER_SLACK_MS - (now - entryExpiry) / 1000
  local isPlaceholder = owner and string.sub(owner, 1, 5) == 'lost.'
  if counter >= seenFence and not isEntryOld and not isCounterOld and not isPlaceholder then
    return
  end

  -- The lock comes first: if the script fails in between, a restored counter would erase the proof.
  if owner ~= seenOwner then
    redis.call('SET', keys.lock, 'lk1:' .. placeholder .. ':' .. seenDigits .. ':' .. now .. ':', 'PX', closeMs)
    redis.call('ZREM', keys.queue, seenOwner) -- a snapshot may list the holder as a waiter
  elseif counter > 0 or isEntryOld then -- the snapshot has the holder, but not its last renewal
    extendTo(tonumber(closeMs))
  end
  writeCounter(keys.counter, math.max(counter, seenFence + (RESERVED_TOKENS - 1)), now)
end
