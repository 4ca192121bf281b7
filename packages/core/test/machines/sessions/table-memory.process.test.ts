/**
 * Tests that the replies which the session table keeps for retries stay within `maxTableBytes` (64 MiB) for
 * all sessions together, and that commands are still applied only once. The limit has two stages:
 *
 * - A large reply that would fill the table beyond half of the limit is returned, but not kept.
 * - At the limit, the table refuses all commands except the lowest unacknowledged one of each session.
 *
 * The table is real, and `TableDriver` applies entries to it without a node. The first argument of the
 * driver's methods is the entry's time in milliseconds: `driver.command(atMillis, session, sequence)`.
 */
import { assert, it } from "@effect/vitest"
import { maxTableBytes } from "../../../src/internal/machines/sessions/SessionTable.ts"
import { TableDriver } from "../../support/TableDriver.ts"

const mebibyte = 1024 * 1024
const largeReplyBytes = 4 * mebibyte
/** Their replies add up to 160 MiB, of which the table keeps less than 32. */
const sessionCount = 40

/** The limits on each session's replies are so high that only the limit of the whole table is reached. */
const limits = { timeoutMillis: 1000, maxReplies: 1_000_000, maxReplyBytes: 1024 * mebibyte }

const open = (driver: TableDriver, atMillis = 0) => driver.openOrThrow(atMillis, { limits, maxSessions: 100 })

/** A table in which each session has had its command 0 applied, and has not acknowledged the large reply. */
const fillWithLargeReplies = () => {
  const driver = new TableDriver(largeReplyBytes)
  const sessions = Array.from({ length: sessionCount }, () => open(driver))
  const answers = sessions.map((session) => driver.command(0, session, 0))
  return { driver, sessions, answers }
}

it("large replies are returned, but kept only while the table has space", () => {
  const { answers, driver } = fillWithLargeReplies()
  for (const answer of answers) assert.nestedPropertyVal(answer, "reply.byteLength", largeReplyBytes)
  // `toSection` encodes the table for a snapshot.
  assert.isBelow(driver.table.toSection()!.byteLength, maxTableBytes / 2)
})

it("a retry of a command whose reply was not kept learns that it was applied, and is not applied again", () => {
  const { driver, sessions } = fillWithLargeReplies()
  driver.restart()
  // The table had space for the first session's reply, but not for the last one's.
  assert.deepInclude(driver.command(0, sessions[0]!, 0), { _tag: "Applied", isRepeated: true })
  assert.nestedPropertyVal(driver.command(0, sessions.at(-1)!, 0), "reason.isApplied", true)
  assert.strictEqual(driver.applied, sessionCount)
})

it.each([
  ["a restart frees no space", "restart"],
  ["an acknowledgement frees space", "acknowledge"],
  ["closing a session frees space", "close"],
  ["the expiry of the sessions frees space", "expire"]
] as const)("in a table that is full of large replies, %s for another one", (_, event) => {
  const { driver, sessions } = fillWithLargeReplies()
  const acknowledgedBelow = 1
  if (event === "restart") driver.restart()
  if (event === "acknowledge") driver.keepAlive(0, sessions[0]!, acknowledgedBelow)
  if (event === "close") driver.apply(0, { _tag: "Close", session: sessions[0]! })

  // Two entries without a session let time pass. The table looks for expired sessions with the time of the
  // previous entry, so it removes them only at the second.
  const stepMillis = event === "expire" ? 5 * limits.timeoutMillis : 0
  const nowMillis = 2 * stepMillis
  driver.applyPlainCommand(stepMillis)
  driver.applyPlainCommand(nowMillis)

  // A retry gets the reply only if the table had space to keep it.
  const session = open(driver, nowMillis)
  driver.command(nowMillis, session, 0)
  const retry = driver.command(nowMillis, session, 0)
  assert.strictEqual(retry._tag, event === "restart" ? "Failed" : "Applied")
})

it("when small replies have filled the table, a session gets only its lowest command applied", () => {
  // The table always keeps a reply of up to this size.
  const smallReplyBytes = 1024
  const driver = new TableDriver(smallReplyBytes)
  const greedy = open(driver)
  const other = open(driver)

  // One session sends commands until it is refused. The bound ends the loop if the table never refuses.
  let sequence = 0
  while (sequence < 100_000 && driver.command(0, greedy, sequence)._tag === "Applied") sequence += 1
  assert.isAtMost(sequence * smallReplyBytes, maxTableBytes)

  // The other session has acknowledged nothing, so its lowest command is number 0.
  assert.strictEqual(driver.command(0, other, 1)._tag, "Full")
  assert.strictEqual(driver.command(0, other, 0)._tag, "Applied")
})
