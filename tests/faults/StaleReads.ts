/**
 * Plants a bug in the key-value store, so that `chaos.faults.test.ts` can check that `effect-raft chaos`
 * finds it: a read of a key always answers that the key is missing, as it was before the first write.
 *
 * Node.js loads this module before a node's own (`node --import`), and it edits the source of `Definition.ts`
 * when that is loaded. So the node must run from its sources, and not from a bundle.
 */
import { registerHooks } from "node:module"

/** The handler of the query that reads one key, exactly as it is written in `Definition.ts`. */
const correctRead = "read: (state, { key }) => state.get(key) ?? null"
const staleRead = "read: () => null"

registerHooks({
  load: (url, context, nextLoad) => {
    const loaded = nextLoad(url, context)
    if (!url.endsWith("/kv/src/internal/machine/Definition.ts")) return loaded
    const text = typeof loaded.source === "string" ? loaded.source : new TextDecoder().decode(loaded.source)
    if (!text.includes(correctRead))
      throw new Error(`${url} no longer has \`${correctRead}\`: update StaleReads.ts`)
    return { ...loaded, source: text.replace(correctRead, staleRead) }
  }
})
