/**
 * The sample load of `effect-raft up`: a few clients that write counters, so that the dashboard has something
 * to show.
 */
import { Kv } from "@effect-raft/kv/Kv"
import * as Effect from "effect/Effect"
import * as FiberHandle from "effect/FiberHandle"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import * as Store from "../client/Store.ts"
import type { Cluster } from "../cluster/Cluster.ts"

/** Each key has a client of its own. Together they write about 50 times per second. */
const keys = ["sample/1", "sample/2", "sample/3", "sample/4"] as const
const pace = Schedule.jittered(Schedule.spaced("75 millis"))

/** Short, so that a client soon leaves a node that is paused or cut off. */
const timeoutMillis = 2_000

const put = (key: string, count: number) => Kv.use((kv) => kv.put(key, new TextEncoder().encode(`${count}`)))

const keepWriting = (key: string) => {
  let count = 0
  return Effect.suspend(() => put(key, ++count)).pipe(
    // Writes fail while the cluster is broken on purpose. The dashboard shows that as a gap.
    Effect.catch((error) => Effect.logDebug(`A sample write failed: ${error.message}`)),
    Effect.repeat(pace)
  )
}

/** The load is off at first, and stops when the Scope closes. */
export const make = Effect.fnUntraced(function* (cluster: Cluster) {
  const clients = yield* FiberHandle.make()
  const lock = yield* Semaphore.make(1)

  const start = Effect.fnUntraced(function* (authorization: string | undefined) {
    const nodes = {
      endpoints: cluster.members.map(({ plan }) => plan.url),
      user: authorization === undefined ? undefined : { authorization }
    }
    // The page shows why the first write fails, for example for lack of a permission. It has the usual
    // timeout, because it is not repeated.
    yield* Store.run(nodes, put(keys[0], 0))
    yield* Store.run(
      { ...nodes, timeoutMillis },
      Effect.forEach(keys, keepWriting, { concurrency: "unbounded" })
    ).pipe(
      Effect.catch((error) => Effect.logWarning(`The sample load has stopped: ${error.message}`)),
      Effect.annotateLogs({ fiber: "sample load" }),
      FiberHandle.run(clients)
    )
  })

  return {
    isOn: () => FiberHandle.getUnsafe(clients)._tag === "Some",
    /** `authorization` is that header of the page's request. */
    set: (isOn: boolean, authorization: string | undefined) =>
      lock.withPermit(isOn ? start(authorization) : FiberHandle.clear(clients))
  }
})
