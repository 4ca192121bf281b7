/** The cases of `DatabaseContract` for a state that has `schedule`. */
import type { Row, Table } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import { chunksOf, expectEqual, type Kit, positionOf, readAll } from "./DatabaseContractKit.ts"
import { violated } from "@effect-raft/testing/internal/contracts/StorageContractKit"

const beforeAll = { dueMillis: -Number.MAX_VALUE, sequence: 0 }

const makeRow = (id: string, fields?: Partial<Row>): Row => ({
  id,
  key: undefined,
  group: "pending",
  dueMillis: 0,
  value: Uint8Array.of(0, 255, id.charCodeAt(0)),
  ...fields
})

const listFields = (row: Row | undefined) => row && [row.id, row.key, row.group, row.dueMillis, ...row.value]

const scanIds = (rows: Table, after = beforeAll, limit = 10) =>
  rows.scan("pending", after, limit).map(({ id }) => id)

export const tableCases = <State, R>(
  { commit, open, test }: Kit<State, R>,
  table: (state: State) => Table
) => {
  const rowsOf = ({ state }: { readonly state: State }) => table(state)
  return [
    test("a table finds a row by its id and its key until it is deleted", (directory) =>
      Effect.gen(function* () {
        const files = yield* open(directory)
        const rows = rowsOf(files)
        const row = makeRow("a", { key: "clé", dueMillis: 2 ** 44 })
        const sequence = rows.insert(row)
        rows.insert(makeRow("b"))
        yield* expectEqual(listFields(rows.get("a")), listFields(row), "the row with the id")
        yield* expectEqual(listFields(rows.get("b")), listFields(makeRow("b")), "a row without a key")
        yield* expectEqual(rows.withKey("clé")?.sequence, sequence, "the sequence of the row with the key")
        rows.delete(sequence)
        yield* expectEqual(rows.get("a") ?? rows.withKey("clé"), undefined, "a deleted row")
        yield* expectEqual(scanIds(rows), ["b"], "a scan after a deletion")
      })),
    test("a table scans one group by due time, and then in the order of insertion", (directory) =>
      Effect.gen(function* () {
        const rows = rowsOf(yield* open(directory))
        let previous = 0
        for (const [id, dueMillis] of Object.entries({ d: 10, c: 9, b: 9, a: 1 })) {
          const sequence = rows.insert(makeRow(id, { dueMillis }))
          if (!(sequence > previous))
            return yield* violated(`a sequence is ${sequence}: expected more than ${previous}`)
          previous = sequence
        }
        rows.insert(makeRow("e", { group: "failed" }))
        yield* expectEqual(scanIds(rows), ["a", "c", "b", "d"], "a scan")
        yield* expectEqual(scanIds(rows, beforeAll, 2), ["a", "c"], "a scan of two rows")
        yield* expectEqual(scanIds(rows, rows.get("c")), ["b", "d"], "a continued scan")
      })),
    test("the rows of a table are part of commits, copies and installations", (directory) =>
      Effect.gen(function* () {
        const bytes = yield* Effect.gen(function* () {
          const files = yield* open(directory)
          const sequence = rowsOf(files).insert(makeRow("a"))
          yield* commit(files, 1, 1)
          rowsOf(files).insert(makeRow("b"))
          rowsOf(files).delete(sequence)
          return yield* readAll(yield* files.export(Effect.void))
        }).pipe(Effect.scoped)
        const files = yield* open(directory)
        yield* expectEqual(scanIds(rowsOf(files)), ["a"], "opened again, a scan")
        rowsOf(files).insert(makeRow("c"))
        yield* commit(files, 2, 2)
        const replace = yield* files.install(chunksOf(bytes), positionOf(1))
        replace()
        yield* expectEqual(scanIds(rowsOf(files)), ["a"], "after an installation, a scan")
      }))
  ]
}
