/**
 * The machine and the sessions beside it, as one snapshot.
 */
import { assert, describe, it } from "@effect/vitest"
import { restoreFrom } from "@effect-raft/testing/internal/disk/SimulatedDatabases"
import type { LogEntry } from "../../../src/internal/raft/model/LogEntry.ts"
import * as LogIndex from "../../../src/internal/raft/model/LogIndex.ts"
import * as Membership from "../../../src/internal/raft/model/Membership.ts"
import type { SnapshotMeta } from "../../../src/internal/machines/model/SnapshotMeta.ts"
import { Term } from "../../../src/internal/raft/model/Term.ts"
import { Replicas } from "../../../src/internal/machines/replica/Replicas.ts"
import { toSessionAnswer } from "../../../src/internal/machines/replica/Replies.ts"
import * as SessionRecord from "../../../src/internal/machines/sessions/SessionRecord.ts"
import { append, encodeText, Journal } from "../../../../../tests/support/fixtures/Journal.ts"
import { limits } from "../../support/TableDriver.ts"
import { intercept } from "../../../src/internal/machines/definition/Machine.ts"
import { standalone } from "../../../../../tests/support/fixtures/Standalone.ts"
import { Kind } from "../../../src/internal/machines/model/EntryKinds.ts"

const { machine } = Journal.internals

const entry = (index: number, kind: LogEntry["kind"], payload: Uint8Array): LogEntry => ({
  index: LogIndex.plus(LogIndex.zero, index),
  term: Term.make(1),
  kind,
  machine: kind === "Configuration" ? 0 : machine.id,
  timestampMillis: index,
  payload
})

const plain = (index: number, text: string) => entry(index, "Command", encodeText(text))

const session = { index: LogIndex.plus(LogIndex.zero, 1), term: Term.make(1) }

const ofSession = (index: number, sequence: number, text: string) =>
  entry(
    index,
    Kind.Session,
    SessionRecord.encode({
      _tag: "Command",
      session,
      sequence,
      acknowledgedBelow: 1,
      command: encodeText(text)
    })
  )

const opening = entry(1, Kind.Session, SessionRecord.encode({ _tag: "Open", limits, maxSessions: 1 }))

const makeMeta = (sessionBytes: number): SnapshotMeta => ({
  id: "s",
  lastIndex: LogIndex.plus(LogIndex.zero, 9),
  lastTerm: Term.make(1),
  lastTimestampMillis: 9,
  termStartMillis: 1,
  membership: Membership.ofVoters({ n1: "n1" }),
  machines: [{ name: machine.name, version: 0, signatureHash: 0, sessionBytes, scheduleBytes: 0 }]
})

const bytesOf = (chunks: Iterable<Uint8Array>): Uint8Array =>
  Uint8Array.from([...chunks].flatMap((chunk) => [...chunk]))

const restore = (replica: Replicas, meta: SnapshotMeta, chunks: Iterable<Uint8Array>): void =>
  restoreFrom({ restore: () => replica.restore(meta) }, chunks)

/** Splits into chunks of one size, as they are read from a disk. */
const cut = (bytes: Uint8Array, size: number): ReadonlyArray<Uint8Array> =>
  Array.from({ length: Math.ceil(bytes.byteLength / size) }, (_, i) =>
    bytes.subarray(i * size, (i + 1) * size)
  )

describe("Replica", () => {
  it("restores the machine and the sessions from chunks of any size", () => {
    const one = new Replicas([machine])
    for (const each of [opening, plain(2, "a"), ofSession(3, 1, "b")]) one.routeEntry(each)
    const { chunks, machines } = one.snapshot()
    const { sessionBytes } = machines[0]!
    const bytes = bytesOf(chunks)
    assert.isAbove(sessionBytes, 0)
    for (const size of [1, 7, sessionBytes - 1, sessionBytes, sessionBytes + 1, bytes.byteLength]) {
      const other = new Replicas([machine])
      restore(other, makeMeta(sessionBytes), cut(bytes, size))
      assert.deepStrictEqual(other.all[0]!.view().state, ["a", "b"])
      const again = toSessionAnswer({ reply: other.routeEntry(ofSession(4, 1, "b")) })
      assert.deepInclude(again as object, { _tag: "Applied", index: 3, isRepeated: true })
      assert.deepStrictEqual(other.all[0]!.view().state, ["a", "b"])
    }
  })

  it("gives commands the time at which their term began and the uptime, also after a snapshot", () => {
    const times: Array<number> = []
    const uptimes: Array<number> = []
    const timed = intercept(machine, ({ execute }) => ({
      execute: (command, meta) => {
        times.push(meta.termStartMillis)
        uptimes.push(meta.uptimeMillis)
        return execute(command, meta)
      }
    }))
    const inTerm = (term: number, each: LogEntry) => ({ ...each, term: Term.make(term) })
    const one = new Replicas([timed])
    // A recovered node's term begins with a configuration.
    const begin = inTerm(2, entry(3, "Configuration", new Uint8Array(0)))
    for (const each of [plain(1, "a"), plain(2, "b"), begin, inTerm(2, plain(4, "c"))]) one.routeEntry(each)
    const { chunks, clock } = one.snapshot()
    const { termStartMillis, uptimeMillis } = clock
    const other = new Replicas([timed])
    restore(
      other,
      { ...makeMeta(0), lastTerm: Term.make(2), lastTimestampMillis: 4, termStartMillis, uptimeMillis },
      chunks
    )
    other.routeEntry(inTerm(2, plain(10, "d")))
    other.routeEntry(inTerm(3, plain(11, "e")))
    assert.deepStrictEqual(times, [1, 1, 3, 3, 11])
    assert.deepStrictEqual(uptimes, [0, 1, 2, 8, 8])
  })

  it("later commands do not change a snapshot", () => {
    const one = new Replicas([machine])
    for (const each of [opening, ofSession(2, 1, "a")]) one.routeEntry(each)
    const { chunks, machines } = one.snapshot()
    const { sessionBytes } = machines[0]!
    one.routeEntry(ofSession(3, 2, "b"))
    const other = new Replicas([machine])
    restore(other, makeMeta(sessionBytes), chunks)
    assert.deepInclude(toSessionAnswer({ reply: other.routeEntry(ofSession(3, 2, "b")) }), {
      isRepeated: false
    })
    assert.deepStrictEqual(other.all[0]!.view().state, ["a", "b"])
  })

  it("a snapshot without sessions has only the machine's state", () => {
    const one = new Replicas([machine])
    one.routeEntry(plain(1, "a"))
    const { chunks, machines } = one.snapshot()
    const { sessionBytes } = machines[0]!
    assert.strictEqual(sessionBytes, 0)
    const instance = standalone(machine)
    restoreFrom(instance, chunks)
    assert.deepStrictEqual(instance.view().state, ["a"])
  })

  it("restores a snapshot without sessions, and drops the sessions that it had", () => {
    const instance = standalone(machine)
    instance.apply(append("old"), {
      index: LogIndex.plus(LogIndex.zero, 1),
      term: Term.make(1),
      timestampMillis: 1,
      termStartMillis: 1,
      uptimeMillis: 0,
      machineVersion: 0
    })
    const one = new Replicas([machine])
    one.routeEntry(opening)
    restore(one, makeMeta(0), instance.snapshot())
    assert.deepStrictEqual(one.all[0]!.view().state, ["old"])
    assert.strictEqual(toSessionAnswer({ reply: one.routeEntry(ofSession(3, 1, "x")) })._tag, "Expired")
  })

  it("of a machine in memory throws at the entry of a migration", () => {
    const migration = entry(1, Kind.Migration, new Uint8Array())
    assert.throws(() => new Replicas([machine]).routeEntry(migration), /keeps that machine in memory/)
  })

  it("refuses a snapshot that is shorter than its sessions", () => {
    assert.throws(() => restore(new Replicas([machine]), makeMeta(100), [new Uint8Array(99)]), /99 bytes/)
  })
})
