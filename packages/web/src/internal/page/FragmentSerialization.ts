/**
 * The JSON serialization of a browser page's socket (see `OpenSocket`). It keeps the page from giving up a
 * server whose pong is merely waiting behind a large message on a slow link.
 *
 * The server sends a large message in _fragments_, and it sends empty fragments while it receives one (see
 * `Fragments`). This serialization joins the fragments, and reports each of them to the RpcClient as a pong.
 *
 * Some proxies, and the throttling in a browser's developer tools, hold an upload back until it is complete.
 * The server sees nothing of it meanwhile, and so sends no empty fragments. Until one arrives, the page
 * therefore answers its own pings, for as long as the slowest link would need for the upload.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import { constPong } from "effect/rpc/RpcMessage"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as Fragments from "../Fragments.ts"

/** The slowest link that a page supports: 3.5 kB a second. */
const minBytesPerMilli = 3.5

/**
 * Each fragment releases `progress`. `simulateFrame` must deliver a frame as if the server had sent it: that
 * is how the page answers its own pings.
 */
export const make = (
  clock: Clock.Clock,
  progress: Latch.Latch,
  simulateFrame: (frame: string) => void
): RpcSerialization.RpcSerialization["Service"] => ({
  ...RpcSerialization.json,
  makeUnsafe: () => {
    const json = RpcSerialization.json.makeUnsafe()
    const join = Fragments.makeJoiner()
    /** The latest large request, until the server shows with an empty fragment or a reply that it sees it. */
    let upload: { readonly id: unknown; readonly untilMillis: number } | undefined
    /**
     * The number of simulated empty fragments that `decode` has yet to see. They say nothing of the server.
     */
    let simulatedFragments = 0

    const encode = (message: unknown) => {
      const { _tag, id } = message as { readonly _tag: string; readonly id?: unknown }
      const text = json.encode(message)!
      const nowMillis = clock.currentTimeMillisUnsafe()
      if (text.length > Fragments.maxLength) {
        upload = { id, untilMillis: nowMillis + text.length / minBytesPerMilli }
      } else if (_tag === "Ping" && upload !== undefined && nowMillis < upload.untilMillis) {
        simulatedFragments++
        simulateFrame(Fragments.empty)
      }
      return text
    }

    const decode = (frame: string | Uint8Array) => {
      if (frame === Fragments.empty) {
        if (simulatedFragments > 0) simulatedFragments--
        else upload = undefined
      }
      const text = join(frame as string)
      if (text === undefined) {
        Effect.runSync(progress.release)
        return [constPong]
      }
      const messages = json.decode(text) as ReadonlyArray<{ readonly requestId?: unknown }>
      if (messages.some(({ requestId }) => requestId === upload?.id)) upload = undefined
      return messages
    }
    return { encode, decode }
  }
})
