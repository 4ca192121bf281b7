/**
 * Tests that a snapshot of a node's `Replicas` holds everything that applying the log has built up: the state
 * machine's state, the clients' sessions, and the log's clock.
 *
 * There is no node. The tests pass hand-made log entries to `routeEntry`, which applies them. The state
 * machine is `Journal`, whose state is the list of the texts that were appended.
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

/** An entry of term 1. Its timestamp equals its index. */
const entry = (index: number, kind: LogEntry["kind"], payload: Uint8Array): LogEntry => ({
  index: LogIndex.plus(LogIndex.zero, index),
  term: Term.make(1),
  kind,
  machine: kind === "Configuration" ? 0 : machine.id,
  timestampMillis: index,
  payload
})

/** The entry of an `Append` without a session. */
const plainAppend = (index: number, text: string) => entry(index, "Command", encodeText(text))

/** The id of a session is the position of the entry that opened it, which is `openSession` below. */
const session = { index: LogIndex.plus(LogIndex.zero, 1), term: Term.make(1) }

/** The entry of an `Append` in the session. An entry with an earlier one's `sequence` is a retry. */
const sessionAppend = (index: number, sequence: number, text: string) =>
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

const openSession = entry(1, Kind.Session, SessionRecord.encode({ _tag: "Open", limits, maxSessions: 1 }))

/** The metadata of a snapshot at index 9, whose data begins with `sessionBytes` of sessions. */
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

const restore = (replicas: Replicas, meta: SnapshotMeta, chunks: Iterable<Uint8Array>): void =>
  restoreFrom({ restore: () => replicas.restore(meta) }, chunks)

/** Splits into chunks of one size, as they are read from a disk. */
const cut = (bytes: Uint8Array, size: number): ReadonlyArray<Uint8Array> =>
  Array.from({ length: Math.ceil(bytes.byteLength / size) }, (_, i) =>
    bytes.subarray(i * size, (i + 1) * size)
  )

const stateOf = (replicas: Replicas) => replicas.all[0]!.view().state

/** Applies an entry of the session, and returns the answer that its client would get. */
const answerTo = (replicas: Replicas, sessionEntry: LogEntry) =>
  toSessionAnswer({ reply: replicas.routeEntry(sessionEntry) })

describe("Replicas", () => {
  it("the state and the sessions are restored from chunks of any size", () => {
    const original = new Replicas([machine])
    for (const each of [openSession, plainAppend(2, "a"), sessionAppend(3, 1, "b")]) original.routeEntry(each)
    const { chunks, machines } = original.snapshot()
    const { sessionBytes } = machines[0]!
    const bytes = bytesOf(chunks)
    assert.isAbove(sessionBytes, 0)
    // Three of the sizes end a chunk just before, at and just after the end of the sessions.
    for (const size of [1, 7, sessionBytes - 1, sessionBytes, sessionBytes + 1, bytes.byteLength]) {
      const restored = new Replicas([machine])
      restore(restored, makeMeta(sessionBytes), cut(bytes, size))
      assert.deepStrictEqual(stateOf(restored), ["a", "b"])
      // The restored session recognizes a retry of the command at index 3, and does not apply it again.
      const again = answerTo(restored, sessionAppend(4, 1, "b"))
      assert.deepInclude(again as object, { _tag: "Applied", index: 3, isRepeated: true })
      assert.deepStrictEqual(stateOf(restored), ["a", "b"])
    }
  })

  it("commands get the start time of their term and the uptime, also after a snapshot is restored", () => {
    /** What each applied command was told. The uptime is the log's time without the gaps between terms. */
    const seen: Array<{ readonly termStartMillis: number; readonly uptimeMillis: number }> = []
    const observed = intercept(machine, ({ execute }) => ({
      execute: (command, meta) => {
        seen.push({ termStartMillis: meta.termStartMillis, uptimeMillis: meta.uptimeMillis })
        return execute(command, meta)
      }
    }))
    const inTerm = (term: number, each: LogEntry) => ({ ...each, term: Term.make(term) })

    const original = new Replicas([observed])
    original.routeEntry(plainAppend(1, "a"))
    original.routeEntry(plainAppend(2, "b"))
    // Term 2 begins with an entry that is no command: a configuration, as on a recovered node.
    original.routeEntry(inTerm(2, entry(3, "Configuration", new Uint8Array(0))))
    original.routeEntry(inTerm(2, plainAppend(4, "c")))

    const { chunks, clock } = original.snapshot()
    const { termStartMillis, uptimeMillis } = clock
    const meta = {
      ...makeMeta(0),
      lastTerm: Term.make(2),
      lastTimestampMillis: 4,
      termStartMillis,
      uptimeMillis
    }
    const restored = new Replicas([observed])
    restore(restored, meta, chunks)
    restored.routeEntry(inTerm(2, plainAppend(10, "d")))
    restored.routeEntry(inTerm(3, plainAppend(11, "e")))

    assert.deepStrictEqual(seen, [
      { termStartMillis: 1, uptimeMillis: 0 }, // "a" at 1 ms begins term 1.
      { termStartMillis: 1, uptimeMillis: 1 }, // "b" at 2 ms.
      { termStartMillis: 3, uptimeMillis: 2 }, // "c" at 4 ms is 1 ms into term 2.
      { termStartMillis: 3, uptimeMillis: 8 }, // "d" at 10 ms, after the restore.
      { termStartMillis: 11, uptimeMillis: 8 } // "e" at 11 ms begins term 3.
    ])
  })

  it("later commands do not change a snapshot", () => {
    const original = new Replicas([machine])
    for (const each of [openSession, sessionAppend(2, 1, "a")]) original.routeEntry(each)
    const { chunks, machines } = original.snapshot()
    const { sessionBytes } = machines[0]!
    // The chunks have not been read yet when this command is applied.
    original.routeEntry(sessionAppend(3, 2, "b"))
    const restored = new Replicas([machine])
    restore(restored, makeMeta(sessionBytes), chunks)
    // Neither the restored session nor the restored state has that command.
    assert.deepInclude(answerTo(restored, sessionAppend(3, 2, "b")), {
      isRepeated: false
    })
    assert.deepStrictEqual(stateOf(restored), ["a", "b"])
  })

  it("a snapshot without sessions has only the machine's state", () => {
    const original = new Replicas([machine])
    original.routeEntry(plainAppend(1, "a"))
    const { chunks, machines } = original.snapshot()
    const { sessionBytes } = machines[0]!
    assert.strictEqual(sessionBytes, 0)
    // A bare state machine, which knows nothing of sessions, can read the snapshot.
    const instance = standalone(machine)
    restoreFrom(instance, chunks)
    assert.deepStrictEqual(instance.view().state, ["a"])
  })

  it("restoring a snapshot without sessions ends the sessions that were open", () => {
    const instance = standalone(machine)
    instance.apply(append("old"), {
      index: LogIndex.plus(LogIndex.zero, 1),
      term: Term.make(1),
      timestampMillis: 1,
      termStartMillis: 1,
      uptimeMillis: 0,
      machineVersion: 0
    })
    const replicas = new Replicas([machine])
    replicas.routeEntry(openSession)
    restore(replicas, makeMeta(0), instance.snapshot())
    assert.deepStrictEqual(stateOf(replicas), ["old"])
    assert.strictEqual(answerTo(replicas, sessionAppend(3, 1, "x"))._tag, "Expired")
  })

  it("the entry of a SQL migration throws if the state machine is in memory", () => {
    const migration = entry(1, Kind.Migration, new Uint8Array())
    assert.throws(() => new Replicas([machine]).routeEntry(migration), /keeps that machine in memory/)
  })

  it("a snapshot that is shorter than the stated size of its sessions is refused", () => {
    assert.throws(() => restore(new Replicas([machine]), makeMeta(100), [new Uint8Array(99)]), /99 bytes/)
  })
})
