/**
 * The setup file of this folder's `vitest.config.ts`. It plants a bug for ordinary tests, by replacing the
 * text of one module when Node.js loads it.
 *
 * The module's URL and its changed text come in environment variables. This file cannot look the bug up
 * itself, because importing the list of bugs would load modules of the core before they can be replaced.
 */
import { registerHooks } from "node:module"

const { PLANTED_ADDRESS: plantedAddress, PLANTED_SOURCE: plantedSource } = process.env

registerHooks({
  load: (address, context, nextLoad) => {
    const loaded = nextLoad(address, context)
    return address === plantedAddress ? { ...loaded, source: plantedSource } : loaded
  }
})
