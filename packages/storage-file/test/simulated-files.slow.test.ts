import { assert, it } from "@effect/vitest"
import * as WalRuns from "./support/WalRuns.ts"

it("a cluster on simulated files gives the same trace, byte for byte, when a seed is run again", () => {
  const traceOfRun = () => WalRuns.run(7, true).trace.join("\n")
  const first = traceOfRun()
  // Two empty traces would be equal too.
  assert.isAbove(first.length, 10_000)
  assert.strictEqual(traceOfRun(), first)
})
