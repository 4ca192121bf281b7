/** The program of a runner (see `RunnerProcess.ts`), which runs the simulations of the catalogue. */
import * as Catalogue from "./Catalogue.ts"
import type { Answer, Order } from "./RunnerProcess.ts"

const carryOut = async ({ name, seed, trace }: Order<Catalogue.Name>): Promise<void> => {
  const { failure } = await Catalogue.runSeed(name, seed, trace)
  const answer: Answer = { failure: failure && `${failure.property}: ${failure.message}` }
  process.send!(answer)
}

// If a simulation cannot be loaded, the unhandled rejection ends this process, which fails the run.
process.on("message", (order: Order<Catalogue.Name>) => void carryOut(order))
