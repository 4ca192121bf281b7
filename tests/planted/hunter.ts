/**
 * The program of a _hunter_, one of the child processes that `Hunters.ts` starts. For each order from its
 * parent, it loads the simulator with or without a planted bug, and runs it (`Hunt.ts`). It answers with the
 * first run that failed, with `null` if none did, or with the message of an exception.
 */
import { bugNamed } from "./bugs.ts"
import type * as Hunt from "./Hunt.ts"
import type { Order } from "./Hunters.ts"
import * as PlantedModules from "./PlantedModules.ts"

PlantedModules.install()

const carryOut = async ({ aimedAt, options, planted }: Order) => {
  const huntAddress = new URL("Hunt.ts", import.meta.url).href
  // With a bug's name in its address, `Hunt.ts` is loaded anew, together with sources that have the bug.
  const address = planted === undefined ? huntAddress : PlantedModules.withBug(huntAddress, planted)
  const { hunt } = (await import(address)) as typeof Hunt
  return hunt(bugNamed(aimedAt), options)
}

process.on("message", (order: Order) => {
  void carryOut(order).then(
    (found) => process.send?.({ found }),
    (error: unknown) => process.send?.({ error: error instanceof Error ? error.message : String(error) })
  )
})
