/**
 * Runs each simulation with the seeds that `Catalogue.ts` lists for it. `-t autopilot` selects one.
 *
 * A run that passes proves little if nothing has happened in it, so the runs together must also reach each of
 * their situations. A change of the code can shift what a seed reaches. The test then goes on with further
 * seeds, and prints those that are worth listing.
 */
import { assert, it } from "vitest"
import * as Catalogue from "./Catalogue.ts"

const furtherSeeds = Array.from({ length: 200 }, (_, index) => index + 1)

it.each(Catalogue.names)("%s passes its checks, and reaches each of its situations", async (name) => {
  const { mustExceed, rareSeeds = [], regressionSeeds = [] } = Catalogue.simulations[name]
  const totals = new Map<string, number>()
  let runs = 0

  const run = async (seed: number) => {
    const { failure, reached } = await Catalogue.runSeed(name, seed)
    if (failure !== undefined)
      assert.fail(`pnpm seeds ${name} --seed ${seed} --runs 1\n${failure.property}: ${failure.message}`)
    for (const [situation, count] of Object.entries(reached))
      totals.set(situation, (totals.get(situation) ?? 0) + count)
    runs += 1
  }
  const listMissing = () => {
    const bounds = mustExceed?.(runs) ?? {}
    const situations = new Set([...totals.keys(), ...Object.keys(bounds)])
    return [...situations].filter((situation) => (totals.get(situation) ?? 0) <= (bounds[situation] ?? 0))
  }

  const listedSeeds = [...Catalogue.basicSeeds, ...rareSeeds, ...regressionSeeds]
  for (const seed of listedSeeds) await run(seed)

  for (const seed of furtherSeeds.filter((further) => !listedSeeds.includes(further))) {
    const missingCount = listMissing().length
    if (missingCount === 0) break
    await run(seed)
    if (listMissing().length < missingCount)
      process.stdout.write(`Add ${seed} to the rareSeeds of ${name} in Catalogue.ts.\n`)
  }
  assert.deepEqual(listMissing(), [], "the situations that the runs have reached too rarely")
})
