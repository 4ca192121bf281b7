/**
 * Tests that a snapshot of a node's `Replicas` holds everything that applying the log has built up: the state
 * machine's state, the clients' sessions, and the log's clock.
 *
 * There is no node. The tests pass hand-made log entries to `routeEntry`, which applies them. The state
 * machine is `Journal`, whose state is the list of the texts that were appended.
 */
import { assert, describe, it } from "@effect/vitest"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import { SqlMachine } from "@effect-raft/sqlite"
import { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"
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

/** Where an entry is in the log. The default term is 1. */
interface Position {
  readonly index: number
  readonly term?: number
}

/** An entry whose timestamp in milliseconds equals its index. */
const entry = ({ index, term = 1 }: Position, kind: LogEntry["kind"], payload: Uint8Array): LogEntry => ({
  index: LogIndex.plus(LogIndex.zero, index),
  term: Term.make(term),
  kind,
  machine: kind === "Configuration" ? 0 : machine.id,
  timestampMillis: index,
  payload
})

/** The entry of an `Append` without a session. */
const plainAppend = (text: string, position: Position) => entry(position, "Command", encodeText(text))

/** The id of a session is the position of the entry that opened it, which is `openSession` below. */
const session = { index: LogIndex.plus(LogIndex.zero, 1), term: Term.make(1) }

/** The entry of an `Append` in the session. An entry with an earlier one's `sequence` is a retry. */
const sessionAppend = (text: string, { index, sequence }: { index: number; sequence: number }) =>
  entry(
    { index },
    Kind.Session,
    SessionRecord.encode({
      _tag: "Command",
      session,
      sequence,
      acknowledgedBelow: 1,
      command: encodeText(text)
    })
  )

/** The `limits` are those that the tests of the session table use. No test here reaches them. */
const openSession = entry(
  { index: 1 },
  Kind.Session,
  SessionRecord.encode({ _tag: "Open", limits, maxSessions: 1 })
)

/** The metadata of a snapshot at index 9, whose data begins with `sessionBytes` of sessions. */
const makeMeta = ({ sessionBytes }: { readonly sessionBytes: number }): SnapshotMeta => ({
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
  const Outbox = SqlMachine.Service()("test/Outbox", { migrations: [], pendingWork: "always" })

  // The key-value store and the workflows inherit the option from their first versions.
  it.each([
    { definition: KvMachine, expected: "harmless" },
    { definition: ClusterMachine, expected: "always" },
    { definition: Outbox, expected: "always" }
  ])("a snapshot records the option pendingWork of $definition.key", ({ definition, expected }) => {
    const [replica] = new Replicas([definition.internals.machine]).all
    assert.strictEqual(replica!.snapshot().section.pendingWork, expected)
  })

  it("the state and the sessions are restored from small and large chunks, and from ones that end around their boundary", () => {
    const original = new Replicas([machine])
    original.routeEntry(openSession)
    original.routeEntry(plainAppend("a", { index: 2 }))
    original.routeEntry(sessionAppend("b", { index: 3, sequence: 1 }))
    const { chunks, machines } = original.snapshot()
    const { sessionBytes } = machines[0]!
    const bytes = bytesOf(chunks)
    assert.isAbove(sessionBytes, 0)
    // Three of the sizes end a chunk just before, at and just after the end of the sessions.
    for (const size of [1, 7, sessionBytes - 1, sessionBytes, sessionBytes + 1, bytes.byteLength]) {
      const restored = new Replicas([machine])
      restore(restored, makeMeta({ sessionBytes }), cut(bytes, size))
      assert.deepStrictEqual(stateOf(restored), ["a", "b"])
      // The restored session recognizes a retry of the command at index 3, and does not apply it again.
      const again = answerTo(restored, sessionAppend("b", { index: 4, sequence: 1 }))
      assert.deepInclude(again, { _tag: "Applied", index: LogIndex.plus(LogIndex.zero, 3), isRepeated: true })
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

    const original = new Replicas([observed])
    original.routeEntry(plainAppend("a", { index: 1 }))
    original.routeEntry(plainAppend("b", { index: 2 }))
    // Term 2 begins with an entry that is no command: a configuration, as on a recovered node.
    original.routeEntry(entry({ index: 3, term: 2 }, "Configuration", new Uint8Array(0)))
    original.routeEntry(plainAppend("c", { index: 4, term: 2 }))

    const { chunks, clock } = original.snapshot()
    const { termStartMillis, uptimeMillis } = clock
    const meta = {
      ...makeMeta({ sessionBytes: 0 }),
      lastTerm: Term.make(2),
      lastTimestampMillis: 4,
      termStartMillis,
      uptimeMillis
    }
    const restored = new Replicas([observed])
    restore(restored, meta, chunks)
    restored.routeEntry(plainAppend("d", { index: 10, term: 2 }))
    restored.routeEntry(plainAppend("e", { index: 11, term: 3 }))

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
    original.routeEntry(openSession)
    original.routeEntry(sessionAppend("a", { index: 2, sequence: 1 }))
    const { chunks, machines } = original.snapshot()
    const { sessionBytes } = machines[0]!
    // The chunks have not been read yet when this command is applied.
    original.routeEntry(sessionAppend("b", { index: 3, sequence: 2 }))
    const restored = new Replicas([machine])
    restore(restored, makeMeta({ sessionBytes }), chunks)

    // Neither the restored session nor the restored state has that command, so it is applied as a new one.
    assert.deepStrictEqual(stateOf(restored), ["a"])
    assert.deepInclude(answerTo(restored, sessionAppend("b", { index: 3, sequence: 2 })), {
      isRepeated: false
    })
    assert.deepStrictEqual(stateOf(restored), ["a", "b"])
  })

  it("a snapshot without sessions has only the machine's state", () => {
    const original = new Replicas([machine])
    original.routeEntry(plainAppend("a", { index: 1 }))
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
    restore(replicas, makeMeta({ sessionBytes: 0 }), instance.snapshot())
    assert.deepStrictEqual(stateOf(replicas), ["old"])
    assert.strictEqual(answerTo(replicas, sessionAppend("x", { index: 3, sequence: 1 }))._tag, "Expired")
  })

  it("the entry of a SQL migration throws if the state machine is in memory", () => {
    const migration = entry({ index: 1 }, Kind.Migration, new Uint8Array())
    assert.throws(() => new Replicas([machine]).routeEntry(migration), /keeps that machine in memory/)
  })

  it("a snapshot that is shorter than the stated size of its sessions is refused", () => {
    assert.throws(
      () => restore(new Replicas([machine]), makeMeta({ sessionBytes: 100 }), [new Uint8Array(99)]),
      /99 bytes/
    )
  })
})
