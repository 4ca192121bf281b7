import * as NodeTimers from "node:timers/promises"
import * as NodeV8 from "node:v8"
import * as NodeVm from "node:vm"
import { expect, it } from "@effect/vitest"
import { inMemory } from "../../src/internal/sql/Database.ts"

// A simulation makes thousands of them, and nobody closes them.
it("a database in memory is freed when it is no longer used", async () => {
  NodeV8.setFlagsFromString("--expose-gc")
  const collect = NodeVm.runInNewContext("gc") as () => void
  const connection = new WeakRef(inMemory(["CREATE TABLE t (a)"]).db)
  // A statement holds its connection until the collection that frees the statement has ended.
  for (let round = 0; round < 3; round++) {
    await NodeTimers.setImmediate()
    collect()
  }
  expect(connection.deref()).toBeUndefined()
})
