/**
 * The default limits on the size of a command and of a value. `Kv.ts` exports and documents them. They are
 * defined here because `unstable-client.ts` needs them, and must not import `Kv.ts`.
 */
import { maxOverheadBytes } from "./machine/KeyCodecs.ts"

export const maxCommandBytes: number = (1536 + 64) * 1024

export const defaultMaxValueBytes: number = maxCommandBytes - maxOverheadBytes
