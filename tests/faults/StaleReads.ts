/**
 * Loaded into a node before its own modules (`node --import`): each read of a key is answered as before the
 * first write.
 */
import { registerHooks } from "node:module"

const read = "read: (state, { key }) => state.get(key) ?? null"

registerHooks({
  load: (url, context, nextLoad) => {
    const loaded = nextLoad(url, context)
    if (!url.endsWith("/kv/src/KvMachine.ts")) return loaded
    const text = typeof loaded.source === "string" ? loaded.source : new TextDecoder().decode(loaded.source)
    if (!text.includes(read)) throw new Error(`${url} no longer has \`${read}\`: update StaleReads.ts`)
    return { ...loaded, source: text.replace(read, "read: () => null") }
  }
})
