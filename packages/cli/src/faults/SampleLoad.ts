/**
 * The sample load of `effect-raft up`: a few writers that put counters into the key-value store, so that the
 * dashboard has something to show. A switch on the dashboard turns it on and off (see `FaultServer`).
 */
import * as Caller from "@effect-raft/core/Caller"
import type { Kv } from "@effect-raft/kv/Kv"
import * as Effect from "effect/Effect"
import * as FiberHandle from "effect/FiberHandle"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import * as Store from "../client/Store.ts"
import type { Cluster } from "../cluster/Cluster.ts"

/** Each key has a writer of its own. Together they write about 50 times per second. */
const keys = ["sample/1", "sample/2", "sample/3", "sample/4"] as const
const pace = Schedule.jittered(Schedule.spaced("75 millis"))

/**
 * The timeout of a write. It is short, so that the client soon gives up on a node that is paused or cut off.
 */
const timeoutMillis = 2_000

const put = (kv: Kv["Service"], key: string, count: number) =>
  kv.put(key, new TextEncoder().encode(`${count}`))

/** Writes 1, 2, 3 and so on to the key, until it is interrupted. */
const keepWriting = (kv: Kv["Service"], key: string) => {
  let count = 0
  return Effect.suspend(() => {
    count += 1
    return put(kv, key, count)
  }).pipe(
    // Writes fail while the cluster is broken on purpose. The dashboard shows that as a gap.
    Effect.catch((error) => Effect.logDebug(`A sample write failed: ${error.message}`)),
    Effect.repeat(pace)
  )
}

/** Makes the switch for the sample load. The load is off at first, and stops when the Scope closes. */
export const make = Effect.fnUntraced(function* (cluster: Cluster) {
  /** Holds the fiber that runs all writers, while the load is on. */
  const writers = yield* FiberHandle.make()
  /**
   * Applies the changes of the switch one at a time. Otherwise "off" could overtake an "on" that is still
   * making its first write, and the load would stay on.
   */
  const lock = yield* Semaphore.make(1)

  const start = Effect.fnUntraced(function* (authorization: string | undefined) {
    const nodes = {
      endpoints: cluster.members.map(({ plan }) => plan.url),
      user: authorization === undefined ? undefined : { authorization }
    }
    // Make one write before the writers start, so that the page can show why it fails, for example for lack
    // of a permission. This write is not repeated, so it has the usual, longer timeout.
    yield* Store.use(nodes, (kv) => put(kv, keys[0], 0))
    yield* Store.use({ ...nodes, timeoutMillis }, (kv) =>
      Effect.forEach(keys, (key) => keepWriting(kv, key), { concurrency: "unbounded" })
    ).pipe(
      Effect.catch((error) => Effect.logWarning(`The sample load has stopped: ${error.message}`)),
      Effect.annotateLogs({ fiber: "sample load" }),
      FiberHandle.run(writers)
    )
  })

  return {
    isOn: () => FiberHandle.getUnsafe(writers)._tag === "Some",
    /**
     * Turns the load on or off. `authorization` is the Authorization header of the page's request, with which
     * the writers log in. The nodes check that login, so the route that calls this passes on no caller.
     */
    set: (isOn: boolean, authorization: string | undefined) =>
      lock.withPermit(isOn ? Caller.asServer(start(authorization)) : FiberHandle.clear(writers))
  }
})
