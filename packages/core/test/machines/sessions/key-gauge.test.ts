/**
 * Tests `KeyTable.usedShare`, the gauge that tells operators how near the callers of a state machine are to
 * having their idempotency keys refused. The tests use a real table, without a node.
 *
 * The keys of each caller, with their replies, may take a limited space, its _share_. A caller is a _native
 * client_ (`kind: "client"`) or a _web user_. Once the table is half full, it accepts keys only from _light_
 * callers, which use very little. The gauge is 1 when a native client has used its share, or when the table
 * is half full. Keys expire after ten minutes.
 */
import { assert, it } from "@effect/vitest"
import * as Bytes from "effect/Bytes"
import type { Caller } from "../../../src/Caller.ts"
import * as IdempotencyKey from "../../../src/internal/machines/model/IdempotencyKey.ts"
import { inMemory, KeyTable } from "../../../src/internal/machines/sessions/KeyTable.ts"
import { metaAt } from "../../../../../tests/support/fixtures/Meta.ts"

const billing: Caller = { kind: "client", id: "billing" }
const shipping: Caller = { kind: "client", id: "shipping" }
/** All anonymous web users count as one caller. */
const visitor: Caller = { kind: "web", id: null }

const minuteMillis = 60_000
const halfTableBytes = inMemory.tableBytes / 2

/**
 * Sends a command with a new key, as the applier does, and returns whether the table accepted it.
 * `uptimeMillis` is the time of the command.
 */
const send = (table: KeyTable, caller: Caller, replyBytes: number, uptimeMillis = 0): boolean => {
  const call = IdempotencyKey.toCall({ key: crypto.randomUUID(), digest: 1 }, caller)
  if (table.findReply(call) !== undefined) return false
  table.recordReply(call, { ...metaAt(1), uptimeMillis }, new Uint8Array(replyBytes))
  return true
}

/** Sends commands until one is refused, and returns the gauge as it was before that one. */
const sendUntilRefused = (table: KeyTable, caller: Caller): number => {
  let share = table.usedShare
  while (send(table, caller, 16 * 1024)) share = table.usedShare
  return share
}

it("the gauge has reached 1 when a native client is refused, and a lighter client does not lower it", () => {
  const table = new KeyTable()
  assert.closeTo(sendUntilRefused(table, billing), 1, 0.001)
  assert.isTrue(send(table, shipping, 10))
  assert.closeTo(table.usedShare, 1, 0.001)
})

it("web users who have used up their share count only towards the whole table", () => {
  const table = new KeyTable()
  sendUntilRefused(table, visitor)
  assert.strictEqual(table.usedShare, table.bytes / halfTableBytes)
})

it("the gauge falls when the busiest client's keys expire, and then follows another client", () => {
  const table = new KeyTable()
  send(table, billing, inMemory.clientBytes / 2)
  assert.closeTo(table.usedShare, 1 / 2, 0.001)
  send(table, shipping, inMemory.clientBytes / 8, 5 * minuteMillis)

  // The key of billing expires. The gauge looks at the share of shipping only at its next call.
  table.expire(10 * minuteMillis)
  assert.isAtMost(table.usedShare, 1 / 8)
  send(table, shipping, inMemory.clientBytes / 8, 10 * minuteMillis)
  assert.closeTo(table.usedShare, 1 / 4, 0.001)

  table.expire(20 * minuteMillis)
  assert.strictEqual(table.usedShare, 0)
})

it("a node that has restored a snapshot shows a full share as soon as it refuses the client", () => {
  const source = new KeyTable()
  sendUntilRefused(source, billing)
  const { chunks, totals } = source.snapshot()
  const restored = new KeyTable()
  restored.restore(totals, Bytes.concat(Array.from(chunks)))
  assert.isFalse(send(restored, billing, 10))
  assert.closeTo(restored.usedShare, 1, 0.001)
})

it("a restore forgets the busiest client of the keys that it replaces", () => {
  const table = new KeyTable()
  send(table, billing, inMemory.clientBytes / 2)
  // Without arguments, this restores an empty table.
  table.restore()
  assert.strictEqual(table.usedShare, 0)
})

it("two busy clients lock out the anonymous visitors but no light user, and the gauge shows it", () => {
  const table = new KeyTable()
  // The visitors use too much to count as light. One busy client leaves the table less than half full.
  send(table, visitor, inMemory.lightCallerBytes)
  sendUntilRefused(table, billing)
  assert.isTrue(send(table, visitor, 10))

  // The second busy client fills it to the half.
  sendUntilRefused(table, shipping)
  assert.isFalse(send(table, visitor, 10))
  assert.isTrue(send(table, { kind: "web", id: "ann" }, 10))
  assert.isAtLeast(table.usedShare, 1)
})
