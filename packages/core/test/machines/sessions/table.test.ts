/**
 * The requirements for the session table (thesis, section 6.3), one by one, and a comparison with a simple
 * model in random runs.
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

const expectPart = (answer: SessionRecord.SessionAnswer, part: object) =>
  assert.deepInclude(answer as object, part)

const tagOf = (answer: SessionRecord.SessionAnswer) => answer._tag

const firstCommandOf = (session: SessionId): SessionRecord.Command => ({
  _tag: "Command",
  session,
  sequence: 1,
  acknowledgedBelow: 0,
  command: new Uint8Array(1)
})

describe("a command of a session", () => {
  it("is applied once, and a copy gets the first answer", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    const first = driver.command(1, session, 1)
    const second = driver.command(2, session, 1)
    assert.strictEqual(driver.applied, 1)
    expectPart(first, { _tag: "Applied", index: 2, isRepeated: false })
    assert.deepStrictEqual<object>(second, { ...first, isRepeated: true })
  })

  it("is identified by its number within its session", () => {
    const driver = new TableDriver()
    const [one, other] = [driver.opened(0), driver.opened(0)]
    driver.command(1, one, 1)
    expectPart(driver.command(1, other, 1), { isRepeated: false })
    assert.strictEqual(driver.applied, 2)
  })

  it("may arrive before a command with a lower number", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.command(1, session, 2)
    expectPart(driver.command(1, session, 1), { _tag: "Applied", isRepeated: false })
    expectPart(driver.command(1, session, 2), { isRepeated: true })
  })

  it("is not applied if it arrives after its acknowledgement", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.command(1, session, 2, 2)
    assert.deepStrictEqual(driver.command(2, session, 1, 1), { _tag: "Acknowledged", acknowledgedBelow: 2 })
    assert.strictEqual(driver.applied, 1)
  })

  it("is refused if its session has another term, as after a cluster was forced to begin with a new log", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    const foreign = { ...session, term: 7 as Term }
    assert.strictEqual(tagOf(driver.command(1, foreign, 1)), "Expired")
    assert.strictEqual(driver.applied, 0)
  })

  it("keeps its reply when only earlier commands are acknowledged, although those never arrived", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.command(1, session, 5)
    expectPart(driver.command(2, session, 5, 5), { _tag: "Applied", isRepeated: true })
  })

  it("that has thrown fails the same way when it is repeated, also after a restart", () => {
    const driver = new TableDriver()
    const record = firstCommandOf(driver.opened(0))
    const entry = driver.entry(1, record)
    const failure = { index: entry.index, isApplied: false, isOverLimit: true }
    driver.table.recordReply(record, entry, new CommandFailed({ ...failure, detail: "too much work" }))
    driver.restart()
    expect(driver.apply(2, record)).toMatchObject({ _tag: "Failed", reason: failure, isRepeated: true })
  })

  it("with a token is applied only in the token's term", () => {
    const driver = new TableDriver()
    const record = firstCommandOf(driver.opened(0))
    const answers = [2, 1].map((token) => driver.apply(1, { ...record, token }))
    assert.deepStrictEqual(answers.map(tagOf), ["StaleToken", "Applied"])
  })

  it("does not reveal its reply to another caller who guesses the session's id", () => {
    const driver = new TableDriver()
    const { table } = driver
    const at = driver.passTo(driver.entry(0, undefined))
    const opened = table.applyRecord({ _tag: "Open", limits, maxSessions: 1, owner: "ann" }, at)
    assert(opened._tag === "Opened")
    const record = firstCommandOf(opened.session)
    table.recordReply(record, at, new Uint8Array(1))
    const answers = ["ann", "bob"].map((owner) => table.findAnswer({ ...record, owner }, at)?._tag)
    assert.deepStrictEqual(answers, ["Applied", "Expired"])
  })

  it("is refused after its session was closed", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    assert.strictEqual(tagOf(driver.apply(1, { _tag: "Close", session })), "Done")
    assert.strictEqual(tagOf(driver.command(1, session, 1)), "Expired")
    assert.strictEqual(driver.applied, 0)
  })
})

describe("expiry", () => {
  it("happens when the time in the log reaches the timeout, not before", () => {
    const driver = new TableDriver()
    const session = driver.opened(100)
    assert.strictEqual(tagOf(driver.command(1_099, session, 1)), "Applied")
    assert.strictEqual(tagOf(driver.command(2_099, session, 2)), "Expired")
    assert.strictEqual(driver.applied, 1)
  })

  it("is postponed by commands, copies of commands and KeepAlive", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.command(900, session, 1)
    driver.command(1_800, session, 1)
    driver.keepAlive(2_700, session)
    assert.strictEqual(tagOf(driver.command(3_600, session, 2)), "Applied")
  })

  it("is final: an expired session does not come back", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    assert.strictEqual(tagOf(driver.command(1_000, session, 1)), "Expired")
    assert.strictEqual(tagOf(driver.command(1_000, session, 1)), "Expired")
  })

  it("does not happen at a leader's first entry, because clients could not reach a leader before it", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.newTerm(50_000)
    assert.strictEqual(tagOf(driver.command(50_999, session, 1)), "Applied")
    driver.newTerm(99_000)
    assert.strictEqual(tagOf(driver.command(100_000, session, 2)), "Expired")
  })

  it("is not undone by a leader's first entry", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    // Expired sessions were removed just now, so the next removal is far away.
    driver.plain(999)
    driver.plain(1_000)
    driver.newTerm(1_001)
    assert.strictEqual(tagOf(driver.command(1_002, session, 1)), "Expired")
  })

  it("removes expired sessions even if they are not used", () => {
    const driver = new TableDriver()
    for (let i = 0; i < 5; i++) driver.opened(i)
    assert.strictEqual(driver.table.size, 5)
    for (let at = 0; at < 3_000; at += 100) driver.plain(at)
    assert.strictEqual(driver.table.size, 0)
    assert.isUndefined(driver.table.toSection())
  })
})

describe("bounds", () => {
  it("refuse a new session beyond maxSessions, and do not affect the others", () => {
    const driver = new TableDriver()
    const session = driver.opened(0, { maxSessions: 1 })
    assert.deepStrictEqual(driver.open(500, { maxSessions: 1 }), {
      _tag: "Full",
      bound: "maxSessions",
      limit: 1
    })
    assert.strictEqual(tagOf(driver.command(600, session, 1)), "Applied")
  })

  it("let a new session replace an expired one", () => {
    const driver = new TableDriver()
    driver.opened(0, { maxSessions: 1 })
    driver.plain(999)
    assert.strictEqual(tagOf(driver.open(1_000, { maxSessions: 1 })), "Opened")
  })

  it("refuse a command beyond maxReplies until answers are acknowledged", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    for (const sequence of [1, 2, 3]) driver.command(1, session, sequence)
    const full = { _tag: "Full", bound: "maxSessionReplies", limit: 3 } as const
    assert.deepStrictEqual(driver.command(1, session, 4), full)
    assert.strictEqual(driver.applied, 3)
    expectPart(driver.command(1, session, 4, 2), { _tag: "Applied", isRepeated: false })
  })

  it("refuse a command beyond maxReplyBytes until answers are acknowledged", () => {
    const driver = new TableDriver(60)
    const session = driver.opened(0)
    for (const sequence of [1, 2]) driver.command(1, session, sequence)
    const full = { _tag: "Full", bound: "maxSessionReplyBytes", limit: 100 } as const
    assert.deepStrictEqual(driver.command(1, session, 3), full)
    driver.keepAlive(1, session, 2)
    expectPart(driver.command(1, session, 3), { _tag: "Applied" })
  })

  it("never refuse the lowest pending command because of the replies to later ones", () => {
    const driver = new TableDriver(60)
    const session = driver.opened(0)
    for (const sequence of [3, 4]) driver.command(1, session, sequence, 1)
    assert.strictEqual(tagOf(driver.command(1, session, 2, 1)), "Full")
    expectPart(driver.command(1, session, 1, 1), { _tag: "Applied", isRepeated: false })
    assert.strictEqual(tagOf(driver.command(1, session, 5, 1)), "Full")
  })

  it("hold for many sessions that never acknowledge", () => {
    const driver = new TableDriver(40)
    const sessions = Array.from({ length: 200 }, () => driver.open(0, { maxSessions: 50 })).flatMap(
      (answer) => (answer._tag === "Opened" ? [answer.session] : [])
    )
    assert.strictEqual(sessions.length, 50)
    for (let sequence = 1; sequence < 100; sequence++) {
      for (const session of sessions) driver.command(1, session, sequence)
    }
    // For each session: its head, and at most 3 answers of 40 bytes with their fields.
    assert.isAtMost(driver.table.toSection()!.byteLength, 40 + 50 * (8 * 8 + 3 * (40 + 4 * 8)))
  })

  it("an acknowledgement of a very large number is fast", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.command(1, session, 1)
    driver.keepAlive(1, session, Number.MAX_SAFE_INTEGER)
    assert.strictEqual(tagOf(driver.command(1, session, 2)), "Acknowledged")
  })
})

describe("a snapshot", () => {
  it("contains the answers, the acknowledgements, the limits and the times", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.command(10, session, 1)
    const second = driver.command(20, session, 2, 2)
    driver.restart()
    assert.deepStrictEqual<object>(driver.command(30, session, 2), { ...second, isRepeated: true })
    assert.strictEqual(tagOf(driver.command(30, session, 1)), "Acknowledged")
    driver.restart()
    assert.strictEqual(tagOf(driver.command(1_030, session, 3)), "Expired")
  })

  it("that is truncated is refused", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    driver.command(1, session, 1)
    const section = driver.table.toSection()!
    for (let length = 0; length < section.byteLength; length++) {
      assert.throws(() => driver.table.restore(section.subarray(0, length)))
    }
  })
})

/** Few sessions, few numbers and short times, so that conflicts are frequent. */
const Step = Schema.Struct({
  what: Schema.Literals(["Open", "Command", "Command", "Command", "KeepAlive", "Close", "Plain", "NewTerm"]),
  session: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 12 })),
  sequence: Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 9 })),
  acknowledgedBelow: Schema.Int.check(Schema.isBetween({ minimum: 0, maximum: 6 })),
  afterMillis: Schema.Literals([0, 0, 100, 700, 1_000, 2_500]),
  restarts: Schema.Literals([false, false, false, true])
})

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
      const [driver, restarting, model] = [new TableDriver(30), new TableDriver(30), new SessionModel()]
      let nowMillis = 0
      for (const step of steps) {
        nowMillis += step.afterMillis
        const record = recordOf(step)
        if (step.restarts) restarting.restart()
        if (record === undefined) {
          const entry = driver.entry(nowMillis, undefined, step.what === "NewTerm" ? "NoOp" : "Command")
          model.apply(entry)
          driver.passTo(entry)
          restarting.passTo(restarting.entry(nowMillis, undefined, entry.kind))
          continue
        }
        const entry = driver.entry(nowMillis, record)
        const expected = model.apply(entry)
        const answer = driver.applyEntry(entry)
        if (answer._tag === "Applied" && !answer.isRepeated) model.recordReply(entry.index, answer.reply)
        assert.deepStrictEqual(toExpected(answer), expected)
        assert.deepStrictEqual(restarting.applyEntry(restarting.entry(nowMillis, record)), answer)
      }
      assert.deepStrictEqual(restarting.table.toSection(), driver.table.toSection())
    },
    { arbitrary: { runs: scaled(500) } }
  )
})

describe("codecs", () => {
  it("records are the same after encoding and decoding", () => {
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
      if (record._tag !== "Command") assert.throws(() => SessionRecord.decode(bytes.subarray(0, -1)))
    }
  })

  it("an invalid record is refused with a description of the problem", () => {
    const unnatural = SessionRecord.encode({
      _tag: "Close",
      session: { index: -1 as LogIndex, term: 1 as Term }
    })
    assert.throws(() => SessionRecord.decode(new Uint8Array(0)), /unknown kind/)
    assert.throws(() => SessionRecord.decode(Uint8Array.of(9, 9)), /unknown kind of record: 9/)
    assert.throws(() => SessionRecord.decode(unnatural), /expected a natural number, got -1/)
    assert.throws(() => SessionRecord.decode(Uint8Array.of(3)), /expected 17 bytes, got 1/)
  })

  it("answers are the same after encoding and decoding", () => {
    const driver = new TableDriver()
    const session = driver.opened(0)
    const answers = [
      driver.open(0),
      driver.open(0, { maxSessions: 1 }),
      driver.command(1, session, 1),
      driver.command(1, session, 1),
      driver.command(1, session, 2, 2),
      driver.command(1, session, 1),
      driver.keepAlive(1, session),
      driver.keepAlive(5_000, session)
    ]
    assert.strictEqual(new Set(answers.map(tagOf)).size, 6)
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
    const applied = encode(driver.command(1, driver.opened(0), 1))
    for (const bytes of [new Uint8Array(0), applied.subarray(0, 16), applied.with(0, 3)])
      assert.throws(() => decode(bytes), /Cannot decode a session's answer/)
  })
})
