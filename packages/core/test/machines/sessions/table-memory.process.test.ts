/** The replies that all sessions keep are bounded in bytes, and commands are still applied once. */
import { assert, it } from "@effect/vitest"
import { maxTableBytes } from "../../../src/internal/machines/sessions/SessionTable.ts"
import { TableDriver } from "../../support/TableDriver.ts"

const mebibyte = 1024 * 1024
const limits = { timeoutMillis: 1000, maxReplies: 1_000_000, maxReplyBytes: 1024 * mebibyte }
const open = (driver: TableDriver) => driver.opened(0, { limits, maxSessions: 100 })

/** 40 sessions that never acknowledge a reply of 4 MiB. */
const filled = () => {
  const driver = new TableDriver(4 * mebibyte)
  const sessions = Array.from({ length: 40 }, () => open(driver))
  const answers = sessions.map((session) => driver.command(0, session, 0))
  return { driver, sessions, answers }
}

it("large replies are returned, but kept only while the table has space", () => {
  const { answers, driver } = filled()
  for (const answer of answers) assert.nestedPropertyVal(answer, "reply.byteLength", 4 * mebibyte)
  assert.isBelow(driver.table.toSection()!.byteLength, maxTableBytes / 2)
})

it("a retry of a command whose reply was not kept learns that it was applied, and is not applied again", () => {
  const { driver, sessions } = filled()
  driver.restart()
  assert.deepInclude(driver.command(0, sessions[0]!, 0), { _tag: "Applied", isRepeated: true })
  assert.nestedPropertyVal(driver.command(0, sessions.at(-1)!, 0), "reason.isApplied", true)
  assert.strictEqual(driver.applied, 40)
})

it.each(["restart", "acknowledge", "close", "expire"] as const)(
  "the free space in the table after: %s",
  (event) => {
    const { driver, sessions } = filled()
    if (event === "restart") driver.restart()
    if (event === "acknowledge") driver.keepAlive(0, sessions[0]!, 1)
    if (event === "close") driver.apply(0, { _tag: "Close", session: sessions[0]! })
    const now = event === "expire" ? 5000 : 0
    driver.plain(now)
    driver.plain(2 * now)
    const session = driver.opened(2 * now, { limits, maxSessions: 100 })
    driver.command(2 * now, session, 0)
    assert.strictEqual(driver.command(2 * now, session, 0)._tag, event === "restart" ? "Failed" : "Applied")
  }
)

it("when small replies have filled the table, each session gets only its lowest command applied", () => {
  const driver = new TableDriver(1024)
  const [greedy, other] = [open(driver), open(driver)]
  let sequence = 0
  while (sequence < 100_000 && driver.command(0, greedy, sequence)._tag === "Applied") sequence += 1
  assert.isAtMost(sequence * 1024, maxTableBytes)
  assert.deepStrictEqual(
    [driver.command(0, other, 1)._tag, driver.command(0, other, 0)._tag],
    ["Full", "Applied"]
  )
})
