/**
 * A cluster for tests of _evaluation_: the leader's run of a SQL handler, whose writes then go into the log.
 *
 * The nodes and SQLite are real, and run in a `TestCluster` on virtual time. Their one state machine has one
 * command, `Add`, whose handler a test can extend. Tests propose log entries directly to the leader, so they
 * decide which commands arrive together and which belong to a session.
 */
import type { CheckedEntry } from "@effect-raft/core/internal/raft/calls/Proposals"
import type { EvaluationMeta } from "@effect-raft/core/StateMachine"
import { EntryResult, Kind, SessionRecord } from "@effect-raft/core/unstable"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

type Meta = EvaluationMeta<{ readonly _tag: "Add"; readonly text: string }>

/** Extra code for the handler of `Add`. If it returns a string, that is the command's reply. */
type Extra = (sql: SqlMachine.Sql, meta: Meta) => unknown

/**
 * Starts a cluster, by default of three nodes, and waits for its leader.
 *
 * `Add` inserts its text into the table `notes`, and then calls `extras[text]`, if there is one. Unless that
 * returns a reply, the reply is the number of notes. The table `files` is there for the extras.
 */
export const start = Effect.fnUntraced(function* (
  extras: Readonly<Record<string, Extra>> = {},
  options: Partial<TestCluster.Options> = {}
) {
  const runs: Array<string> = []
  class Notes extends SqlMachine.Service<Notes>()("test/Notes", {
    migrations: ["CREATE TABLE notes (text TEXT UNIQUE); CREATE TABLE files (bytes BLOB)"],
    commands: {
      Add: {
        payload: { text: Schema.String },
        success: Schema.String,
        apply: (sql, { text }, meta) => {
          runs.push(text)
          sql.run`INSERT INTO notes VALUES (${text})`
          const reply = extras[text]?.(sql, meta) as string | undefined
          return { success: reply ?? String(sql.all`SELECT 1 FROM notes`.length) }
        }
      }
    }
  }) {}
  const { machine } = Notes.internals

  // Virtual time stands still within a handler, so `block` fakes the two clocks by which a node times one. It
  // adds to `blockedMillis`, by which the monotonic clocks of all nodes are ahead, and to `cpuMillis`, the
  // CPU time of the thread, whose first value is arbitrary.
  let blockedMillis = 0
  let cpuMillis = 1000
  yield* Effect.acquireRelease(
    Effect.sync(() =>
      vi.spyOn(process, "threadCpuUsage").mockImplementation(() => ({ user: cpuMillis * 1000, system: 0 }))
    ),
    (spy) => Effect.sync(() => spy.mockRestore())
  )
  const cluster = yield* TestCluster.make(Notes, {
    size: 3,
    seed: "evaluation",
    // An extra may throw on purpose. That must fail only its command, and not the test.
    checks: { mustNotThrow: false },
    clockOf: (_, clock) =>
      Object.assign(Object.create(clock) as typeof clock, {
        monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe() + BigInt(blockedMillis * 1e6)
      }),
    ...options
  })
  const leader = yield* cluster.awaitLeader()
  yield* cluster.advance("1 second")
  const node = cluster.local(leader).running

  const add = (text: string): CheckedEntry => ({
    kind: "Command",
    machine: machine.id,
    payload: machine.command.encode({ _tag: "Add", text } as never)
  })
  const toSessionEntry = (record: SessionRecord.SessionRecord): CheckedEntry => ({
    kind: Kind.Session,
    machine: machine.id,
    payload: SessionRecord.encode(record)
  })

  return {
    cluster,
    leader,
    /** The running node of the leader. */
    node,
    machine,
    /** The text of each call of the handler so far, on any node. */
    runs,
    /** Makes the entry that proposes `Add` with a text, without a session. */
    add,
    /**
     * Call this in an extra to pretend that the handler has taken `millis`. It has had the CPU for
     * `busyMillis` of that time, so a small value imitates a pause of the process.
     */
    block: (millis: number, busyMillis = millis): void => {
      blockedMillis += millis
      cpuMillis += busyMillis
    },
    /**
     * Proposes entries to the leader at the same moment, and runs the cluster until all are answered. Returns
     * for each the handler's result, the session's answer, or the reason why it has failed.
     */
    proposeAll: (...entries: ReadonlyArray<CheckedEntry>) =>
      cluster.drive(
        Effect.forEach(
          entries,
          (entry) =>
            Effect.match(node.propose(entry), {
              onSuccess: ({ reply }) => {
                const applied = EntryResult.fromReply(reply)
                if (applied._tag === "Executed") return applied.result
                return applied._tag === "SessionAnswer" ? applied.answer : applied
              },
              onFailure: (reason): unknown => reason
            }),
          { concurrency: "unbounded" }
        )
      ),
    /**
     * Opens a session, and returns a function that makes the entry for an `Add` with a sequence number in
     * that session. A session is identified by the index and the term of the entry that has opened it, so
     * another `sessionTerm` refers to a session that doesn't exist.
     */
    openSession: Effect.map(
      cluster.drive(node.propose(toSessionEntry(SessionRecord.makeOpen(node.config)))),
      ({ index, term }) =>
        (sequence: number, text: string, sessionTerm = term) =>
          toSessionEntry({
            _tag: "Command",
            session: { index, term: sessionTerm },
            sequence,
            acknowledgedBelow: 0,
            command: add(text).payload
          })
    ),
    /**
     * Gives the followers half a second to catch up. Then returns one string for each node, with the texts of
     * its notes in their order, such as `"a,b"`.
     */
    texts: Effect.map(cluster.advance("500 millis"), () =>
      cluster.nodeIds.map((id) => {
        const sql = cluster.local(id).running.replicas.get(machine.id)!.view().state as SqlMachine.ReadSql
        return sql.all<{ text: string }>`SELECT text FROM notes ORDER BY rowid`.map(({ text }) => text).join()
      })
    )
  }
})

/** What `texts` returns if all three nodes have these texts. */
export const onAll = (texts: string) => [texts, texts, texts]
