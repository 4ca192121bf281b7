/** A machine whose handler does what a test tells it, and a cluster that runs it. */
import type { CheckedEntry } from "@effect-raft/core/internal/raft/calls/Proposals"
import type { EvaluationMeta } from "@effect-raft/core/StateMachine"
import { EntryResult, Kind, SessionRecord } from "@effect-raft/core/unstable"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as SqlMachine from "../../src/SqlMachine.ts"

type Meta = EvaluationMeta<{ readonly _tag: "Add"; readonly text: string }>

/**
 * `Add` inserts its text, and calls the extra with that name, which may return the reply. By default that is
 * the number of rows.
 */
export const start = Effect.fnUntraced(function* (
  extras: Readonly<Record<string, (sql: SqlMachine.Sql, meta: Meta) => unknown>> = {},
  options: Partial<TestCluster.Options> = {}
) {
  /** The texts of all calls of the handler, on any node. */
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
  const toEntry = (record: SessionRecord.SessionRecord): CheckedEntry => ({
    kind: Kind.Session,
    machine: machine.id,
    payload: SessionRecord.encode(record)
  })

  return {
    cluster,
    leader,
    node,
    machine,
    runs,
    add,
    /** Lets time pass within a handler, which computes for `busyMillis` of it. */
    block: (millis: number, busyMillis = millis): void => {
      blockedMillis += millis
      cpuMillis += busyMillis
    },
    /** Proposes entries to the leader at once, and returns the reply or the failure of each. */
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
    /** Opens a session, and returns a function that makes its commands. */
    openSession: Effect.map(
      cluster.drive(node.propose(toEntry(SessionRecord.makeOpen(node.config)))),
      ({ index, term }) =>
        (sequence: number, text: string, sessionTerm = term) =>
          toEntry({
            _tag: "Command",
            session: { index, term: sessionTerm },
            sequence,
            acknowledgedBelow: 0,
            command: add(text).payload
          })
    ),
    /** The texts on each node, after half a second. */
    texts: Effect.map(cluster.advance("500 millis"), () =>
      cluster.nodeIds.map((id) => {
        const sql = cluster.local(id).running.replicas.get(machine.id)!.view().state as SqlMachine.ReadSql
        return sql.all<{ text: string }>`SELECT text FROM notes ORDER BY rowid`.map(({ text }) => text).join()
      })
    )
  }
})

export const onAll = (texts: string) => [texts, texts, texts]
