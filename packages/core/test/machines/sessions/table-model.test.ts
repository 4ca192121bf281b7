/**
 * Compares the replicated session table with `SessionModel`, a naive model of it, on random logs.
 * `table.test.ts` tests each requirement by itself.
 *
 * A _record_ is a log entry for the table: `Open`, `Command`, `KeepAlive` or `Close`. `TableDriver` applies
 * entries to a real table without a node. A session has the driver's `limits`: it expires after 1,000 ms
 * without a record, and may keep 3 replies or 100 bytes of replies.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import type { SessionId } from "../../../src/internal/machines/model/SessionId.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import type * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import { SessionModel, toExpected } from "@effect-raft/testing/internal/simulation/SessionModel"
import { limits, TableDriver } from "../../support/TableDriver.ts"

/**
 * One entry of a random run. There are few sessions and numbers, and the delays are near the timeout, so
 * duplicates and expiries are frequent. A literal is listed several times to make it more likely.
 */
const Step = Schema.Struct({
  what: Schema.Literals(["Open", "Command", "Command", "Command", "KeepAlive", "Close", "Plain", "NewTerm"]),
  /** The index in the session's id. The session exists only if the entry at that index has opened one. */
  session: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 12 })),
  sequence: Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 9 })),
  acknowledgedBelow: Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 6 })),
  /** The time since the previous entry. */
  afterMillis: Schema.Literals([0, 0, 100, 700, 1_000, 2_500]),
  /** Whether the second table is restored from its snapshot before this entry. */
  restarts: Schema.Literals([false, false, false, true])
})

/** The record of a step, or `undefined` for "Plain" and "NewTerm", whose entries have none. */
const recordOf = (step: typeof Step.Type): SessionRecord.SessionRecord | undefined => {
  const session: SessionId = { index: step.session as LogIndex, term: 1 as Term }
  const { acknowledgedBelow, sequence, what } = step
  switch (what) {
    case "Open":
      return { _tag: "Open", limits, maxSessions: 3 }
    case "Command":
      return { _tag: "Command", session, sequence, acknowledgedBelow, command: new Uint8Array(1) }
    case "KeepAlive":
      return { _tag: "KeepAlive", session, acknowledgedBelow }
    case "Close":
      return { _tag: "Close", session }
    default:
      return undefined
  }
}

describe("the table and the naive model", () => {
  it.prop(
    "agree on every answer, and so does a node that restarts from snapshots",
    [Arbitrary.array(Arbitrary.schema(Step), { maxLength: 80 })],
    ([steps]) => {
      // Two tables and the model get the same entries. Only the second table restarts.
      const replyBytes = 30
      const driver = new TableDriver(replyBytes)
      const restarting = new TableDriver(replyBytes)
      const model = new SessionModel()
      let nowMillis = 0
      for (const step of steps) {
        nowMillis += step.afterMillis
        const record = recordOf(step)
        if (step.restarts) restarting.restart()

        // An entry without a record only lets time pass, and has no answer.
        if (record === undefined) {
          const entry = driver.nextEntry(nowMillis, undefined, step.what === "NewTerm" ? "NoOp" : "Command")
          model.apply(entry)
          driver.passTo(entry)
          restarting.passTo(restarting.nextEntry(nowMillis, undefined, entry.kind))
          continue
        }

        const entry = driver.nextEntry(nowMillis, record)
        const expected = model.apply(entry)
        const answer = driver.applyEntry(entry)
        // The model has no state machine, so it is told each new reply, and `toExpected` leaves the reply out
        // of the comparison.
        if (answer._tag === "Applied" && !answer.isRepeated) model.recordReply(entry.index, answer.reply)
        assert.deepStrictEqual(toExpected(answer), expected)
        assert.deepStrictEqual(restarting.applyEntry(restarting.nextEntry(nowMillis, record)), answer)
      }
      assert.deepStrictEqual(restarting.table.toSection(), driver.table.toSection())
    },
    { arbitrary: { runs: scaled(500) } }
  )
})
