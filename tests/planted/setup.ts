/**
 * Replaces the source of one module for the tests. `vitest.config.ts` passes that source in, because
 * importing the list of bugs here would load the core before it can be replaced.
 */
import { registerHooks } from "node:module"

const { PLANTED_ADDRESS: planted, PLANTED_SOURCE: source } = process.env

registerHooks({
  load: (address, context, nextLoad) => {
    const loaded = nextLoad(address, context)
    return address === planted ? { ...loaded, source } : loaded
  }
})
