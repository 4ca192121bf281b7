/**
 * Tests the replicated session table, which applies each command of a session once (Raft thesis, section
 * 6.3): first each requirement by itself, then random runs against a simple model, and last the encodings.
 *
 * A _record_ is a log entry for the table: `Open`, `Command`, `KeepAlive` or `Close`. The table keeps a
 * command's reply for a retry until the client _acknowledges_ it, by sending an `acknowledgedBelow` that is
 * greater than the command's sequence number.
 *
 * The table is real. `TableDriver` applies entries to it without a node, and counts in `driver.applied` how
 * many commands have run. The first argument of its methods is the entry's time, the table's only clock:
 *
 *     driver.openOrThrow(atMillis)                                    opens a session, and returns its id
 *     driver.command(atMillis, session, sequence, acknowledgedBelow)  acknowledges nothing by default
 *     driver.keepAlive(atMillis, session, acknowledgedBelow)
 *     driver.applyPlainCommand(atMillis)                              an entry that only lets time pass
 *     driver.beginTerm(atMillis)                                      a new leader's first entry
 *     driver.restart()                                                restores the table from its snapshot
 *
 * A session has the driver's `limits`: it expires after 1,000 ms without a record, and may keep 3 replies or
 * 100 bytes of replies.
 */
import { assert, describe, expect, it } from "@effect/vitest"
import * as Arbitrary from "effect/Arbitrary"
import * as Schema from "effect/Schema"
import { scaled } from "../../../../../tools/vitest/Scale.ts"
import type { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import type { SessionId } from "../../../src/internal/machines/model/SessionId.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import { CommandFailed } from "../../../src/RaftError.ts"
import { SessionModel, toExpected } from "@effect-raft/testing/internal/simulation/SessionModel"
import { limits, TableDriver } from "../../support/TableDriver.ts"

/** Asserts that the answer has these fields. It may have others too. */
const assertFields = (answer: SessionRecord.SessionAnswer, fields: object) =>
  assert.deepInclude(answer as object, fields)

const tagOf = (answer: SessionRecord.SessionAnswer) => answer._tag

/** The record of a session's command 1, for tests that need more control than `driver.command` gives. */
const firstCommandOf = (session: SessionId): SessionRecord.Command => ({
  _tag: "Command",
  session,
  sequence: 1,
  acknowledgedBelow: 0,
  command: new Uint8Array(1)
})

describe("a command of a session", () => {
  it("is applied once, and a duplicate gets the first answer", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    const first = driver.command(1, session, 1)
    const second = driver.command(2, session, 1)
    assert.strictEqual(driver.applied, 1)
    // The entry that opened the session has index 1.
    assertFields(first, { _tag: "Applied", index: 2, isRepeated: false })
    assert.deepStrictEqual<object>(second, { ...first, isRepeated: true })
  })

  it("is identified by its number within its session", () => {
    const driver = new TableDriver()
    const one = driver.openOrThrow(0)
    const other = driver.openOrThrow(0)
    driver.command(1, one, 1)
    assertFields(driver.command(1, other, 1), { isRepeated: false })
    assert.strictEqual(driver.applied, 2)
  })

  it("may arrive before a command with a lower number", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    driver.command(1, session, 2)
    assertFields(driver.command(1, session, 1), { _tag: "Applied", isRepeated: false })
    assertFields(driver.command(1, session, 2), { isRepeated: true })
  })

  it("is not applied if it arrives after its acknowledgement", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    // Command 2 acknowledges command 1, which the client has given up.
    driver.command(1, session, 2, 2)
    assert.deepStrictEqual(driver.command(2, session, 1, 1), { _tag: "Acknowledged", acknowledgedBelow: 2 })
    assert.strictEqual(driver.applied, 1)
  })

  it("is refused if its session's id has the index of an open session, but another term", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    // After an operator has forced a cluster to begin a new log, an index can be used a second time.
    const foreign = { ...session, term: 7 as Term }
    assert.strictEqual(tagOf(driver.command(1, foreign, 1)), "Expired")
    assert.strictEqual(driver.applied, 0)
  })

  it("keeps its reply when only earlier commands are acknowledged, although those never arrived", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    driver.command(1, session, 5)
    assertFields(driver.command(2, session, 5, 5), { _tag: "Applied", isRepeated: true })
  })

  it("whose handler has thrown fails in the same way when it is repeated after a restart", () => {
    const driver = new TableDriver()
    const record = firstCommandOf(driver.openOrThrow(0))
    // The driver's commands never fail, so the test records the failure in the table itself.
    const entry = driver.nextEntry(1, record)
    const failure = { index: entry.index, isApplied: false, isOverLimit: true }
    driver.table.recordReply(record, entry, new CommandFailed({ ...failure, detail: "too much work" }))
    driver.restart()
    expect(driver.apply(2, record)).toMatchObject({ _tag: "Failed", reason: failure, isRepeated: true })
  })

  it("with a fencing token is applied only in the token's term", () => {
    const driver = new TableDriver()
    const record = firstCommandOf(driver.openOrThrow(0))
    // All of the driver's entries have term 1.
    assert.strictEqual(tagOf(driver.apply(1, { ...record, token: 2 })), "StaleToken")
    assert.strictEqual(tagOf(driver.apply(1, { ...record, token: 1 })), "Applied")
  })

  it("does not reveal its reply to another caller who guesses the session's id", () => {
    const driver = new TableDriver()
    const { table } = driver
    // The test calls the table directly, with the index and time of one empty entry. Ann opens a session, and
    // the table keeps the reply to her command.
    const meta = driver.passTo(driver.nextEntry(0, undefined))
    const opened = table.applyRecord({ _tag: "Open", limits, maxSessions: 1, owner: "ann" }, meta)
    assert(opened._tag === "Opened")
    const record = firstCommandOf(opened.session)
    table.recordReply(record, meta, new Uint8Array(1))

    assert.strictEqual(table.findAnswer({ ...record, owner: "ann" }, meta)?._tag, "Applied")
    assert.strictEqual(table.findAnswer({ ...record, owner: "bob" }, meta)?._tag, "Expired")
  })

  it("is refused after its session was closed", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    assert.strictEqual(tagOf(driver.apply(1, { _tag: "Close", session })), "Done")
    assert.strictEqual(tagOf(driver.command(1, session, 1)), "Expired")
    assert.strictEqual(driver.applied, 0)
  })
})

describe("the expiry of a session", () => {
  it("happens when the time in the log reaches the timeout, not before", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(100)
    // The first command comes after 999 ms, and renews the session. The second comes 1,000 ms later.
    assert.strictEqual(tagOf(driver.command(1_099, session, 1)), "Applied")
    assert.strictEqual(tagOf(driver.command(2_099, session, 2)), "Expired")
    assert.strictEqual(driver.applied, 1)
  })

  it("is postponed by commands, duplicates of commands and KeepAlive", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    // The records are 900 ms apart, so the session would expire if any of them did not renew it.
    driver.command(900, session, 1)
    driver.command(1_800, session, 1)
    driver.keepAlive(2_700, session)
    assert.strictEqual(tagOf(driver.command(3_600, session, 2)), "Applied")
  })

  it("is final: an expired session does not come back", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    assert.strictEqual(tagOf(driver.command(1_000, session, 1)), "Expired")
    assert.strictEqual(tagOf(driver.command(1_000, session, 1)), "Expired")
  })

  it("does not count the time before a new leader's first entry, when clients had no leader to reach", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    // Only the time since the leader's first entry counts: 999 ms in this term, and 1,000 ms in the next.
    driver.beginTerm(50_000)
    assert.strictEqual(tagOf(driver.command(50_999, session, 1)), "Applied")
    driver.beginTerm(99_000)
    assert.strictEqual(tagOf(driver.command(100_000, session, 2)), "Expired")
  })

  it("is not undone by a leader's first entry", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    // The table looks for expired sessions once a second, with the time of the previous entry. So the search
    // at 1,000 ms leaves this session in the table, although it expires at that moment.
    driver.applyPlainCommand(999)
    driver.applyPlainCommand(1_000)
    driver.beginTerm(1_001)
    assert.strictEqual(tagOf(driver.command(1_002, session, 1)), "Expired")
  })

  it("removes it from the table, even if its client never sends another record", () => {
    const driver = new TableDriver()
    for (let i = 0; i < 5; i++) driver.openOrThrow(i)
    assert.strictEqual(driver.table.size, 5)
    for (let atMillis = 0; atMillis < 3_000; atMillis += 100) driver.applyPlainCommand(atMillis)
    assert.strictEqual(driver.table.size, 0)
    assert.isUndefined(driver.table.toSection(), "an empty table takes no space in a snapshot")
  })
})

describe("the limits of the table", () => {
  /** One reply of this size is below the `maxReplyBytes` of 100, and two are above it. */
  const largeReplyBytes = 60

  it("refuse a new session beyond maxSessions, and leave the open sessions alone", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0, { maxSessions: 1 })
    assert.deepStrictEqual(driver.open(500, { maxSessions: 1 }), {
      _tag: "Full",
      bound: "maxSessions",
      limit: 1
    })
    assert.strictEqual(tagOf(driver.command(600, session, 1)), "Applied")
  })

  it("let a new session replace an expired one", () => {
    const driver = new TableDriver()
    driver.openOrThrow(0, { maxSessions: 1 })
    driver.applyPlainCommand(999)
    assert.strictEqual(tagOf(driver.open(1_000, { maxSessions: 1 })), "Opened")
  })

  it("refuse a command beyond maxReplies until answers are acknowledged", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    for (const sequence of [1, 2, 3]) driver.command(1, session, sequence)
    const full = { _tag: "Full", bound: "maxSessionReplies", limit: 3 } as const
    assert.deepStrictEqual(driver.command(1, session, 4), full)
    assert.strictEqual(driver.applied, 3)
    // This attempt acknowledges the reply to command 1.
    assertFields(driver.command(1, session, 4, 2), { _tag: "Applied", isRepeated: false })
  })

  it("refuse a command beyond maxReplyBytes until answers are acknowledged", () => {
    const driver = new TableDriver(largeReplyBytes)
    const session = driver.openOrThrow(0)
    for (const sequence of [1, 2]) driver.command(1, session, sequence)
    const full = { _tag: "Full", bound: "maxSessionReplyBytes", limit: 100 } as const
    assert.deepStrictEqual(driver.command(1, session, 3), full)
    // This acknowledges the reply to command 1.
    driver.keepAlive(1, session, 2)
    assertFields(driver.command(1, session, 3), { _tag: "Applied" })
  })

  it("never refuse the lowest pending command because of the replies to later ones", () => {
    const driver = new TableDriver(largeReplyBytes)
    const session = driver.openOrThrow(0)
    // The replies to the commands 3 and 4 use up the bytes, and cannot be acknowledged before command 1 has
    // ended. If command 1 were refused, the session would be blocked forever.
    for (const sequence of [3, 4]) driver.command(1, session, sequence, 1)
    assert.strictEqual(tagOf(driver.command(1, session, 2, 1)), "Full")
    assertFields(driver.command(1, session, 1, 1), { _tag: "Applied", isRepeated: false })
    assert.strictEqual(tagOf(driver.command(1, session, 5, 1)), "Full")
  })

  it("hold for many sessions that never acknowledge", () => {
    const replyBytes = 40
    const maxSessions = 50
    const driver = new TableDriver(replyBytes)
    const sessions = Array.from({ length: 200 }, () => driver.open(0, { maxSessions }))
      .filter((answer) => answer._tag === "Opened")
      .map(({ session }) => session)
    assert.strictEqual(sessions.length, maxSessions)

    for (let sequence = 1; sequence < 100; sequence++) {
      for (const session of sessions) driver.command(1, session, sequence)
    }
    // The bound on the encoded table allows 8 bytes for each of a session's 8 fields, and for each of 4
    // fields that go with a reply.
    const tableHeaderBytes = 40
    const sessionBytes = 8 * 8 + limits.maxReplies * (replyBytes + 4 * 8)
    assert.isAtMost(driver.table.toSection()!.byteLength, tableHeaderBytes + maxSessions * sessionBytes)
  })
})

describe("an acknowledgement", () => {
  it("of a very large number is applied without a loop over all the numbers below it", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    driver.command(1, session, 1)
    // With such a loop, this call would not return.
    driver.keepAlive(1, session, Number.MAX_SAFE_INTEGER)
    assert.strictEqual(tagOf(driver.command(1, session, 2)), "Acknowledged")
  })
})

describe("a snapshot of the table", () => {
  it("contains the answers, the acknowledgements, the limits and the times", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    driver.command(10, session, 1)
    const second = driver.command(20, session, 2, 2)

    // The reply to command 2 survives a restart, and so does the acknowledgement of command 1.
    driver.restart()
    assert.deepStrictEqual<object>(driver.command(30, session, 2), { ...second, isRepeated: true })
    assert.strictEqual(tagOf(driver.command(30, session, 1)), "Acknowledged")

    // The timeout survives: the session expires 1,000 ms after its last record.
    driver.restart()
    assert.strictEqual(tagOf(driver.command(1_030, session, 3)), "Expired")

    // The time of the last record survives: a session does not expire any sooner.
    const later = driver.openOrThrow(2_000)
    driver.restart()
    assert.strictEqual(tagOf(driver.command(2_999, later, 1)), "Applied")
  })

  it("that is truncated is refused", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    driver.command(1, session, 1)
    const section = driver.table.toSection()!
    for (let length = 0; length < section.byteLength; length++) {
      assert.throws(() => driver.table.restore(section.subarray(0, length)))
    }
  })
})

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

describe("the encodings", () => {
  it("records are the same after encoding and decoding, and those of a fixed size are refused if cut off", () => {
    const session: SessionId = { index: 12 as LogIndex, term: 3 as Term }
    const records: ReadonlyArray<SessionRecord.SessionRecord> = [
      { _tag: "Open", limits, maxSessions: 9 },
      { _tag: "Command", session, sequence: 5, acknowledgedBelow: 4, command: Uint8Array.of(1, 2, 3) },
      { _tag: "Command", session, sequence: 5, acknowledgedBelow: 4, command: new Uint8Array(0) },
      { _tag: "KeepAlive", session, acknowledgedBelow: 4 },
      { _tag: "Close", session }
    ]
    for (const record of records) {
      const bytes = SessionRecord.encode(record)
      assert.deepStrictEqual(SessionRecord.decode(bytes), record)
      // A command extends to the end of its record, so only the other records can tell that they are cut off.
      if (record._tag !== "Command") assert.throws(() => SessionRecord.decode(bytes.subarray(0, -1)))
    }
  })

  it("an invalid record is refused with a description of the problem", () => {
    const withNegativeIndex = SessionRecord.encode({
      _tag: "Close",
      session: { index: -1 as LogIndex, term: 1 as Term }
    })
    // The first byte of a record says which kind it is. No kind has the code 9.
    assert.throws(() => SessionRecord.decode(new Uint8Array(0)), /unknown kind/)
    assert.throws(() => SessionRecord.decode(Uint8Array.of(9, 9)), /unknown kind of record: 9/)
    assert.throws(() => SessionRecord.decode(withNegativeIndex), /expected a natural number, got -1/)
    // This is the code of `Close`, without the index and the term of its session, which take 8 bytes each.
    assert.throws(() => SessionRecord.decode(Uint8Array.of(3)), /expected 17 bytes, got 1/)
  })

  it("answers are the same after encoding and decoding", () => {
    const driver = new TableDriver()
    const session = driver.openOrThrow(0)
    const answers = [
      driver.open(0), // Opened
      driver.open(0, { maxSessions: 1 }), // Full
      driver.command(1, session, 1), // Applied
      driver.command(1, session, 1), // Applied, as a duplicate
      driver.command(1, session, 2, 2), // Applied
      driver.command(1, session, 1), // Acknowledged
      driver.keepAlive(1, session), // Done
      driver.keepAlive(5_000, session) // Expired
    ]
    assert.strictEqual(new Set(answers.map(tagOf)).size, 6, "the six kinds of answer that are named above")
    for (const answer of answers) {
      assert.deepStrictEqual(
        SessionRecord.answerCodec.decode(SessionRecord.answerCodec.encode(answer)),
        answer
      )
    }
  })

  it("an answer that is cut off or has an unknown code is not decoded", () => {
    const driver = new TableDriver()
    const { decode, encode } = SessionRecord.answerCodec
    const applied = encode(driver.command(1, driver.openOrThrow(0), 1))
    // An `Applied` answer has 17 bytes before its reply. The first is its code, and only 0 to 2 are in use.
    const cutOff = applied.subarray(0, 16)
    const withUnknownCode = applied.with(0, 3)
    for (const bytes of [new Uint8Array(0), cutOff, withUnknownCode])
      assert.throws(() => decode(bytes), /Cannot decode a session's answer/)
  })
})
