/**
 * Start several tasks, and continue when all have finished.
 *
 * Go: a `sync.WaitGroup` counts the goroutines. Each needs `Add` before it starts and `Done` at its end. If
 * one is missing, the program waits forever or continues too early.
 *
 * Effect: `Effect.forEach` with a concurrency starts the tasks, waits and collects the answers. If a task
 * fails, the others are interrupted, and the failure is the result.
 */
import * as Effect from "effect/Effect"
import { runAlone } from "./runAlone.ts"

export interface Peer {
  readonly name: string
  readonly latencyMillis: number
}

/** Answers after the peer's latency. */
export const greet = (peer: Peer): Effect.Effect<string> =>
  Effect.as(Effect.sleep(peer.latencyMillis), `hello from ${peer.name}`)

/** Takes as long as the slowest peer, not as long as all together. */
export const greetAll = (peers: ReadonlyArray<Peer>): Effect.Effect<ReadonlyArray<string>> =>
  Effect.forEach(peers, greet, { concurrency: "unbounded" })

runAlone(
  import.meta,
  greetAll([
    { name: "n1", latencyMillis: 300 },
    { name: "n2", latencyMillis: 100 },
    { name: "n3", latencyMillis: 200 }
  ])
)
