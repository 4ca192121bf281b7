/**
 * Watch: many watches on one stream. One fiber handles the requests and the changes, so no response overtakes
 * another.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import * as Arr from "effect/Array"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { EtcdError } from "../protocol/EtcdError.ts"
import type { WatchRequest } from "../protocol/KvMessages.ts"
import type { Handlers } from "../server/Handlers.ts"
import type { Access } from "./Access.ts"
import type { Backend } from "./Backend.ts"
import { bytesOf, Watchers } from "./Watchers.ts"

export const make = (
  { header, read }: Backend,
  access: Access,
  progressMillis: number
): Handlers<"Watch"> => ({
  Watch: (requests, call) =>
    Stream.fromPull(
      Effect.gen(function* () {
        const checkRead = yield* access.readCheck(call)
        const { account } = call
        let held = 0
        const awake = yield* Latch.make(false)
        const inbox = yield* Queue.bounded<WatchRequest, EtcdError>(64)
        const clock = yield* Clock.Clock
        const nowMillis = () => Monotonic.millisOf(clock)
        const watchers = yield* Effect.acquireRelease(
          Effect.sync(() => new Watchers({ header, nowMillis, checkRead, wake: () => awake.openUnsafe() })),
          (opened) => Effect.sync(() => opened.close())
        )
        // Watches continue when the client has sent its last request.
        yield* Stream.runForEach(requests, (request) =>
          Effect.andThen(Queue.offer(inbox, request), awake.open)
        ).pipe(
          Effect.catch((error) => Effect.andThen(Queue.fail(inbox, error), awake.open)),
          Effect.forkScoped
        )
        yield* Effect.sync(() => watchers.tick()).pipe(
          Effect.schedule(Schedule.spaced(progressMillis)),
          Effect.forkScoped
        )

        return Effect.gen(function* () {
          // The previous responses were passed on.
          account.add(-held)
          while (true) {
            yield* awake.await
            yield* account.awaitCapacity
            // The latch opens in the middle of a command. After this tick, the changes of a whole batch go
            // into one response.
            yield* Effect.yieldNow
            yield* awake.close
            const received = yield* Queue.clear(inbox)
            const responses = yield* read((state) => {
              const answers = received.flatMap((request) => watchers.handle(state, request))
              // Reads wait for a time slice, so only here is it known whether the events fit.
              const hasCapacity = account.hasCapacity()
              if (!hasCapacity) awake.openUnsafe()
              const delivered = hasCapacity ? watchers.deliver(state) : []
              held = bytesOf(delivered)
              account.add(held)
              return [...answers, ...delivered]
            }, "stale")
            if (Arr.isArrayNonEmpty(responses)) return responses
          }
        })
      })
    ).pipe(Stream.scoped)
})
