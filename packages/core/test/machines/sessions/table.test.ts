/**
 * Tests the replicated session table, which applies each command of a session once (Raft thesis, section
 * 6.3): first each requirement by itself, and then the encodings. `table-model.test.ts` has random runs.
 *
 * A _record_ is a log entry for the table: `Open`, `Command`, `KeepAlive` or `Close`. The table keeps a
 * command's reply for a retry until the client _acknowledges_ it, by sending an `acknowledgedBelow` that is
 * greater than the command's sequence number.
 *
 * The table is real. `TableDriver` applies entries to it without a node, and counts in `driver.applied` how
 * many commands have run. The table's only clock is the time of each entry, `atMillis`. `driver.restart()`
 * restores the table from its snapshot.
 *
 * A session has the driver's `limits`: it expires after 1,000 ms without a record, and may keep 3 replies or
 * 100 bytes of replies.
 */
import { assert, describe, expect, it } from "@effect/vitest"
import type { LogIndex } from "../../../src/internal/raft/model/LogIndex.ts"
import type { SessionId } from "../../../src/internal/machines/model/SessionId.ts"
import type { Term } from "../../../src/internal/raft/model/Term.ts"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import { CommandFailed } from "../../../src/RaftError.ts"
import { limits, TableDriver } from "../../support/TableDriver.ts"

/** The time of a log entry. */
interface At {
  readonly atMillis: number
}

/**
 * A `TableDriver` with named arguments. Each method applies one entry, and each `send…` returns its answer.
 */
class Driver extends TableDriver {
  send(record: SessionRecord.SessionRecord, { atMillis }: At) {
    return this.apply(atMillis, record)
  }

  sendOpen({ atMillis, ...options }: At & { maxSessions?: number }) {
    return this.open(atMillis, options)
  }

  /** Like `sendOpen`, but returns the session's id, and throws if the table refuses. */
  openSession({ atMillis, ...options }: At & { maxSessions?: number }) {
    return this.openOrThrow(atMillis, options)
  }

  /** By default, a command acknowledges nothing. */
  sendCommand(session: SessionId, fields: At & { sequence: number; acknowledgedBelow?: number }) {
    return this.command(fields.atMillis, session, fields.sequence, fields.acknowledgedBelow)
  }

  sendKeepAlive(session: SessionId, fields: At & { acknowledgedBelow?: number }) {
    return this.keepAlive(fields.atMillis, session, fields.acknowledgedBelow)
  }

  /** Applies a command that belongs to no session, which only advances the table's clock. */
  passTime({ atMillis }: At) {
    this.applyPlainCommand(atMillis)
  }

  /** Applies the first entry of a new leader. */
  electLeader({ atMillis }: At) {
    this.beginTerm(atMillis)
  }
}

/** Asserts that the answer has these fields. It may have others too. */
const assertFields = (answer: SessionRecord.SessionAnswer, fields: object) =>
  assert.deepInclude(answer as object, fields)

const tagOf = (answer: SessionRecord.SessionAnswer) => answer._tag

/** The record of a session's command 1, for tests that need more control than `sendCommand` gives. */
const firstCommandOf = (session: SessionId): SessionRecord.Command => ({
  _tag: "Command",
  session,
  sequence: 1,
  acknowledgedBelow: 0,
  command: new Uint8Array(1)
})

describe("a command of a session", () => {
  it("is applied once, and a duplicate gets the first answer", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    const first = driver.sendCommand(session, { atMillis: 1, sequence: 1 })
    const second = driver.sendCommand(session, { atMillis: 2, sequence: 1 })
    assert.strictEqual(driver.applied, 1)
    // The entry that opened the session has index 1.
    assertFields(first, { _tag: "Applied", index: 2, isRepeated: false })
    assert.deepStrictEqual<object>(second, { ...first, isRepeated: true })
  })

  it("is identified by its number within its session", () => {
    const driver = new Driver()
    const one = driver.openSession({ atMillis: 0 })
    const other = driver.openSession({ atMillis: 0 })
    driver.sendCommand(one, { atMillis: 1, sequence: 1 })
    assertFields(driver.sendCommand(other, { atMillis: 1, sequence: 1 }), { isRepeated: false })
    assert.strictEqual(driver.applied, 2)
  })

  it("may arrive before a command with a lower number", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    driver.sendCommand(session, { atMillis: 1, sequence: 2 })
    assertFields(driver.sendCommand(session, { atMillis: 1, sequence: 1 }), {
      _tag: "Applied",
      isRepeated: false
    })
    assertFields(driver.sendCommand(session, { atMillis: 1, sequence: 2 }), { isRepeated: true })
  })

  it("is not applied if it arrives after its acknowledgement", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    // Command 2 acknowledges command 1, which the client has given up.
    driver.sendCommand(session, { atMillis: 1, sequence: 2, acknowledgedBelow: 2 })
    assert.deepStrictEqual(driver.sendCommand(session, { atMillis: 2, sequence: 1, acknowledgedBelow: 1 }), {
      _tag: "Acknowledged",
      acknowledgedBelow: 2
    })
    assert.strictEqual(driver.applied, 1)
  })

  it("is refused if its session's id has the index of an open session, but another term", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    // After an operator has forced a cluster to begin a new log, an index can be used a second time.
    const foreign = { ...session, term: 7 as Term }
    assert.strictEqual(tagOf(driver.sendCommand(foreign, { atMillis: 1, sequence: 1 })), "Expired")
    assert.strictEqual(driver.applied, 0)
  })

  it("keeps its reply when only earlier commands are acknowledged, although those never arrived", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    driver.sendCommand(session, { atMillis: 1, sequence: 5 })
    assertFields(driver.sendCommand(session, { atMillis: 2, sequence: 5, acknowledgedBelow: 5 }), {
      _tag: "Applied",
      isRepeated: true
    })
  })

  it("whose handler has thrown fails in the same way when it is repeated after a restart", () => {
    const driver = new Driver()
    const record = firstCommandOf(driver.openSession({ atMillis: 0 }))
    // The driver's commands never fail, so the test records the failure in the table itself.
    const atMillis = 1
    const entry = driver.nextEntry(atMillis, record)
    const failure = { index: entry.index, isApplied: false, isOverLimit: true }
    driver.table.recordReply(record, entry, new CommandFailed({ ...failure, detail: "too much work" }))
    driver.restart()
    expect(driver.send(record, { atMillis: 2 })).toMatchObject({
      _tag: "Failed",
      reason: failure,
      isRepeated: true
    })
  })

  it("with a fencing token is applied only in the token's term", () => {
    const driver = new Driver()
    const record = firstCommandOf(driver.openSession({ atMillis: 0 }))
    // All of the driver's entries have term 1.
    assert.strictEqual(tagOf(driver.send({ ...record, token: 2 }, { atMillis: 1 })), "StaleToken")
    assert.strictEqual(tagOf(driver.send({ ...record, token: 1 }, { atMillis: 1 })), "Applied")
  })

  it("does not reveal its reply to another caller who guesses the session's id", () => {
    const driver = new Driver()
    const { table } = driver
    // The test calls the table directly, with the index and time of one empty entry. Ann opens a session, and
    // the table keeps the reply to her command.
    const atMillis = 0
    const emptyEntry = driver.nextEntry(atMillis, undefined)
    const meta = driver.passTo(emptyEntry)
    const opened = table.applyRecord({ _tag: "Open", limits, maxSessions: 1, owner: "ann" }, meta)
    assert(opened._tag === "Opened")
    const record = firstCommandOf(opened.session)
    table.recordReply(record, meta, new Uint8Array(1))

    assert.strictEqual(table.findAnswer({ ...record, owner: "ann" }, meta)?._tag, "Applied")
    assert.strictEqual(table.findAnswer({ ...record, owner: "bob" }, meta)?._tag, "Expired")
  })

  it("is refused after its session was closed", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    assert.strictEqual(tagOf(driver.send({ _tag: "Close", session }, { atMillis: 1 })), "Done")
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 1, sequence: 1 })), "Expired")
    assert.strictEqual(driver.applied, 0)
  })
})

describe("the expiry of a session", () => {
  it("happens when the time in the log reaches the timeout, not before", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 100 })
    // The first command comes after 999 ms, and renews the session. The second comes 1,000 ms later.
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 1_099, sequence: 1 })), "Applied")
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 2_099, sequence: 2 })), "Expired")
    assert.strictEqual(driver.applied, 1)
  })

  it("is postponed by commands, duplicates of commands and KeepAlive", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    // The records are 900 ms apart, so the session would expire if any of them did not renew it.
    driver.sendCommand(session, { atMillis: 900, sequence: 1 })
    driver.sendCommand(session, { atMillis: 1_800, sequence: 1 })
    driver.sendKeepAlive(session, { atMillis: 2_700 })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 3_600, sequence: 2 })), "Applied")
  })

  it("is final: an expired session does not come back", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 1_000, sequence: 1 })), "Expired")
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 1_000, sequence: 1 })), "Expired")
  })

  it("does not count the time before a new leader's first entry, when clients had no leader to reach", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    // Only the time since the leader's first entry counts: 999 ms in this term, and 1,000 ms in the next.
    driver.electLeader({ atMillis: 50_000 })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 50_999, sequence: 1 })), "Applied")
    driver.electLeader({ atMillis: 99_000 })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 100_000, sequence: 2 })), "Expired")
  })

  it("is not undone by a leader's first entry", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    // The table looks for expired sessions once a second, with the time of the previous entry. So the search
    // at 1,000 ms leaves this session in the table, although it expires at that moment.
    driver.passTime({ atMillis: 999 })
    driver.passTime({ atMillis: 1_000 })
    driver.electLeader({ atMillis: 1_001 })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 1_002, sequence: 1 })), "Expired")
  })

  it("removes it from the table, even if its client never sends another record", () => {
    const driver = new Driver()
    for (let i = 0; i < 5; i++) driver.openSession({ atMillis: i })
    assert.strictEqual(driver.table.size, 5)
    for (let atMillis = 0; atMillis < 3_000; atMillis += 100) driver.passTime({ atMillis })
    assert.strictEqual(driver.table.size, 0)
    assert.isUndefined(driver.table.toSection(), "an empty table takes no space in a snapshot")
  })
})

describe("the limits of the table", () => {
  /** One reply of this size is below the `maxReplyBytes` of 100, and two are above it. */
  const largeReplyBytes = 60

  it("refuse a new session beyond maxSessions, and leave the open sessions alone", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0, maxSessions: 1 })
    assert.deepStrictEqual(driver.sendOpen({ atMillis: 500, maxSessions: 1 }), {
      _tag: "Full",
      bound: "maxSessions",
      limit: 1
    })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 600, sequence: 1 })), "Applied")
  })

  it("let a new session replace an expired one", () => {
    const driver = new Driver()
    driver.openSession({ atMillis: 0, maxSessions: 1 })
    driver.passTime({ atMillis: 999 })
    assert.strictEqual(tagOf(driver.sendOpen({ atMillis: 1_000, maxSessions: 1 })), "Opened")
  })

  it("refuse a command beyond maxReplies until answers are acknowledged", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    for (const sequence of [1, 2, 3]) driver.sendCommand(session, { atMillis: 1, sequence })
    const full = { _tag: "Full", bound: "maxSessionReplies", limit: 3 } as const
    assert.deepStrictEqual(driver.sendCommand(session, { atMillis: 1, sequence: 4 }), full)
    assert.strictEqual(driver.applied, 3)
    // This attempt acknowledges the reply to command 1.
    assertFields(driver.sendCommand(session, { atMillis: 1, sequence: 4, acknowledgedBelow: 2 }), {
      _tag: "Applied",
      isRepeated: false
    })
  })

  it("refuse a command beyond maxReplyBytes until answers are acknowledged", () => {
    const driver = new Driver(largeReplyBytes)
    const session = driver.openSession({ atMillis: 0 })
    for (const sequence of [1, 2]) driver.sendCommand(session, { atMillis: 1, sequence })
    const full = { _tag: "Full", bound: "maxSessionReplyBytes", limit: 100 } as const
    assert.deepStrictEqual(driver.sendCommand(session, { atMillis: 1, sequence: 3 }), full)
    // This acknowledges the reply to command 1.
    driver.sendKeepAlive(session, { atMillis: 1, acknowledgedBelow: 2 })
    assertFields(driver.sendCommand(session, { atMillis: 1, sequence: 3 }), { _tag: "Applied" })
  })

  it("never refuse the lowest pending command because of the replies to later ones", () => {
    const driver = new Driver(largeReplyBytes)
    const session = driver.openSession({ atMillis: 0 })
    // The replies to the commands 3 and 4 use up the bytes, and cannot be acknowledged before command 1 has
    // ended. If command 1 were refused, the session would be blocked forever.
    for (const sequence of [3, 4])
      driver.sendCommand(session, { atMillis: 1, sequence, acknowledgedBelow: 1 })
    assert.strictEqual(
      tagOf(driver.sendCommand(session, { atMillis: 1, sequence: 2, acknowledgedBelow: 1 })),
      "Full"
    )
    assertFields(driver.sendCommand(session, { atMillis: 1, sequence: 1, acknowledgedBelow: 1 }), {
      _tag: "Applied",
      isRepeated: false
    })
    assert.strictEqual(
      tagOf(driver.sendCommand(session, { atMillis: 1, sequence: 5, acknowledgedBelow: 1 })),
      "Full"
    )
  })

  it("hold for many sessions that never acknowledge", () => {
    const replyBytes = 40
    const maxSessions = 50
    const driver = new Driver(replyBytes)
    const sessions = Array.from({ length: 200 }, () => driver.sendOpen({ atMillis: 0, maxSessions }))
      .filter((answer) => answer._tag === "Opened")
      .map(({ session }) => session)
    assert.strictEqual(sessions.length, maxSessions)

    for (let sequence = 1; sequence < 100; sequence++) {
      for (const session of sessions) driver.sendCommand(session, { atMillis: 1, sequence })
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
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    driver.sendCommand(session, { atMillis: 1, sequence: 1 })
    // With such a loop, this call would not return.
    driver.sendKeepAlive(session, { atMillis: 1, acknowledgedBelow: Number.MAX_SAFE_INTEGER })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 1, sequence: 2 })), "Acknowledged")
  })
})

describe("a snapshot of the table", () => {
  it("contains the answers, the acknowledgements, the limits and the times", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    driver.sendCommand(session, { atMillis: 10, sequence: 1 })
    const second = driver.sendCommand(session, { atMillis: 20, sequence: 2, acknowledgedBelow: 2 })

    // The reply to command 2 survives a restart, and so does the acknowledgement of command 1.
    driver.restart()
    assert.deepStrictEqual<object>(driver.sendCommand(session, { atMillis: 30, sequence: 2 }), {
      ...second,
      isRepeated: true
    })
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 30, sequence: 1 })), "Acknowledged")

    // The timeout survives: the session expires 1,000 ms after its last record.
    driver.restart()
    assert.strictEqual(tagOf(driver.sendCommand(session, { atMillis: 1_030, sequence: 3 })), "Expired")

    // The time of the last record survives: a session does not expire any sooner.
    const later = driver.openSession({ atMillis: 2_000 })
    driver.restart()
    assert.strictEqual(tagOf(driver.sendCommand(later, { atMillis: 2_999, sequence: 1 })), "Applied")
  })

  it("that is truncated is refused", () => {
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    driver.sendCommand(session, { atMillis: 1, sequence: 1 })
    const section = driver.table.toSection()!
    for (let length = 0; length < section.byteLength; length++) {
      assert.throws(() => driver.table.restore(section.subarray(0, length)))
    }
  })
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
    const driver = new Driver()
    const session = driver.openSession({ atMillis: 0 })
    const answers = [
      driver.sendOpen({ atMillis: 0 }), // Opened
      driver.sendOpen({ atMillis: 0, maxSessions: 1 }), // Full
      driver.sendCommand(session, { atMillis: 1, sequence: 1 }), // Applied
      driver.sendCommand(session, { atMillis: 1, sequence: 1 }), // Applied, as a duplicate
      driver.sendCommand(session, { atMillis: 1, sequence: 2, acknowledgedBelow: 2 }), // Applied
      driver.sendCommand(session, { atMillis: 1, sequence: 1 }), // Acknowledged
      driver.sendKeepAlive(session, { atMillis: 1 }), // Done
      driver.sendKeepAlive(session, { atMillis: 5_000 }) // Expired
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
    const driver = new Driver()
    const { decode, encode } = SessionRecord.answerCodec
    const session = driver.openSession({ atMillis: 0 })
    const applied = encode(driver.sendCommand(session, { atMillis: 1, sequence: 1 }))
    // An `Applied` answer has 17 bytes before its reply. The first is its code, and only 0 to 2 are in use.
    const cutOff = applied.subarray(0, 16)
    const withUnknownCode = applied.with(0, 3)
    for (const bytes of [new Uint8Array(0), cutOff, withUnknownCode])
      assert.throws(() => decode(bytes), /Cannot decode a session's answer/)
  })
})
