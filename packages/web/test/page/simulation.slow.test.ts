/**
 * The simulation of pages replaces globals and uses promises, so it could easily come to depend on more than
 * its seed. A failure that `pnpm seeds` finds could then not be repeated.
 */
import { assert, it } from "vitest"
import { runInSql } from "../support/simulation/Run.ts"

it("simulated pages show exactly the same when a seed is run twice", async () => {
  assert.deepEqual(await runInSql(1), await runInSql(1))
})
