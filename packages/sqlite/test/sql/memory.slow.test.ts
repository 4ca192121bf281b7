/**
 * Checks with the real garbage collector that an in-memory database does not leak. A simulation creates
 * thousands of such databases, and never closes them.
 */
import * as NodeTimers from "node:timers/promises"
import * as NodeV8 from "node:v8"
import * as NodeVm from "node:vm"
import { expect, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"

it("the connection of an in-memory database is garbage collected once nothing refers to the database", async () => {
  // If the flag is set after the start of the process, only new contexts get the function `gc`.
  NodeV8.setFlagsFromString("--expose-gc")
  const collectGarbage = NodeVm.runInNewContext("gc") as () => void
  const connection = new WeakRef(inMemory(["CREATE TABLE t (a)"]).db)
  // One collection is not enough. A prepared statement holds its connection until the collection that frees
  // the statement has ended.
  for (let round = 0; round < 3; round++) {
    // A WeakRef keeps its target alive until the current task has ended.
    await NodeTimers.setImmediate()
    collectGarbage()
  }
  expect(connection.deref()).toBeUndefined()
})
