/**
 * The cases of `DatabaseContract.ts` for a database that provides `DatabasePort.schedule`: the `Table` in
 * which a node keeps its timers, jobs and crons. That file's header defines commits, copies and
 * installations.
 *
 * A row has an id, an optional key, a group and a due time. The table gives each row a _sequence_, a number
 * that grows in the order of insertion, and by which the row is deleted.
 */
import type { Row, Table } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { chunksOf, expectEqual, type Kit, positionOf, readAll } from "./DatabaseContractKit.ts"
import { violated } from "@effect-raft/testing/internal/contracts/StorageContractKit"

/** A scan that begins after this point begins at the first row. */
const beforeFirstRow = { dueMillis: -Number.MAX_VALUE, sequence: 0 }

/**
 * A row of the group "pending". Its value depends on the id, and has bytes that would not survive as text.
 */
const makeRow = (id: string, fields?: Partial<Row>): Row => ({
  id,
  key: undefined,
  group: "pending",
  dueMillis: 0,
  value: Uint8Array.of(0, 255, id.charCodeAt(0)),
  ...fields
})

/** The fields of a row without its sequence, so that a stored row can be compared with the inserted one. */
const listFields = (row: Row | undefined) =>
  row === undefined ? undefined : [row.id, row.key, row.group, row.dueMillis, ...row.value]

/** The ids that a scan of the group "pending" returns. No case has enough rows to reach the default limit. */
const scanIds = (table: Table, after = beforeFirstRow, limit = 10) =>
  table.scan("pending", after, limit).map(({ id }) => id)

export const tableCases = <State, R>(
  { addAndCommit, open, test }: Kit<State, R>,
  scheduleTable: (state: State) => Table
) => {
  const tableOf = ({ state }: { readonly state: State }) => scheduleTable(state)
  return [
    test("a table finds a row by its id and its key until it is deleted", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        const table = tableOf(files)
        // The key is not ASCII, and the due time needs more than 32 bits.
        const row = makeRow("a", { key: "clé", dueMillis: 2 ** 44 })
        const sequence = table.insert(row)
        table.insert(makeRow("b"))
        yield* expectEqual(listFields(table.get("a")), listFields(row), "the row with the id")
        yield* expectEqual(listFields(table.get("b")), listFields(makeRow("b")), "a row without a key")
        yield* expectEqual(table.withKey("clé")?.sequence, sequence, "the sequence of the row with the key")

        table.delete(sequence)
        yield* expectEqual(table.get("a") ?? table.withKey("clé"), undefined, "a deleted row")
        yield* expectEqual(scanIds(table), ["b"], "a scan after a deletion")
      })),
    test("a table scans one group by due time, and then in the order of insertion", (directory) =>
      Effect.gen(function* () {
        const table = tableOf(yield* open(directory))
        // The ids with their due times, in the order of insertion. "c" and "b" are due at the same time.
        let previousSequence = 0
        for (const [id, dueMillis] of Object.entries({ d: 10, c: 9, b: 9, a: 1 })) {
          const sequence = table.insert(makeRow(id, { dueMillis }))
          if (!(sequence > previousSequence))
            return yield* violated(`a sequence is ${sequence}: expected more than ${previousSequence}`)
          previousSequence = sequence
        }
        table.insert(makeRow("e", { group: "failed" }))

        yield* expectEqual(scanIds(table), ["a", "c", "b", "d"], "a scan")
        yield* expectEqual(scanIds(table, beforeFirstRow, 2), ["a", "c"], "a scan of two rows")
        yield* expectEqual(scanIds(table, table.get("c")), ["b", "d"], "a continued scan")
      })),
    test("the rows of a table are part of commits, copies and installations", (directory) =>
      Effect.gen(function* () {
        // Commit the row "a", replace it with "b" without a commit, and make a copy.
        const bytes = yield* Effect.gen(function* () {
          const files = yield* open(directory)
          const sequence = tableOf(files).insert(makeRow("a"))
          yield* addAndCommit(files, 1, 1)
          tableOf(files).insert(makeRow("b"))
          tableOf(files).delete(sequence)
          return yield* readAll(yield* files.export(Effect.void))
        }).pipe(Effect.scoped)

        // Closing has discarded the uncommitted changes.
        const files = yield* open(directory)
        yield* expectEqual(scanIds(tableOf(files)), ["a"], "opened again, a scan")

        // The copy has only "a" too, so installing it removes a row that was committed since.
        tableOf(files).insert(makeRow("c"))
        yield* addAndCommit(files, 2, 2)
        const switchState = yield* files.install(chunksOf(bytes), positionOf(1))
        switchState()
        yield* expectEqual(scanIds(tableOf(files)), ["a"], "after an installation, a scan")
      }))
  ]
}
