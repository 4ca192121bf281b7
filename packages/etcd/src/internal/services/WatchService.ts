/**
 * etcd's service Watch. A client opens one stream, and creates and cancels any number of watches on it.
 *
 * `Watchers.ts` keeps the watches of a stream, and computes their responses. This file decides when that
 * happens. Requests, changes of the store and the progress timer only wake the stream. A single fiber then
 * computes all responses, so none can overtake another. That matters for a progress notice, which tells the
 * client that it has seen all changes up to a revision: if it overtook an event, the client could resume
 * after that event, and never get it.
 *
 * The fiber runs only when the protocol asks for more responses, so they do not pile up for a slow client. It
 * also holds back events while the memory for clients is _scarce_ (see `Memory.ts`).
 *
 * The whole stream fails if its requests fail, or if the node's state cannot be read. A problem of a single
 * watch only cancels that watch.
 */
import { Monotonic } from "@effect-raft/core/unstable"
import type { KvState } from "@effect-raft/kv/KvMachine"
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
import { countEventBytes } from "./WatchEvents.ts"
import { Watchers } from "./Watchers.ts"

/** How many requests of a stream may wait to be handled. While that many do, no more are taken from it. */
const maxWaitingRequests = 64

/** `progressMillis` is the interval of the progress notices for watches with `progress_notify`. */
export const make = (
  { header, read }: Backend,
  access: Access,
  progressMillis: number
): Handlers<"Watch"> => ({
  Watch: (requests, call) =>
    Stream.fromPull(
      // The outer Effect sets up the stream. It returns the inner one, which runs for each batch of
      // responses.
      Effect.gen(function* () {
        const checkRead = yield* access.readCheck(call)
        const { account } = call
        /** The memory of the events in the latest batch. It counts in the account until the next pull. */
        let heldBytes = 0
        /** Open if there may be something to do: a request, a change or a progress notice. */
        const hasWork = yield* Latch.make(false)
        const inbox = yield* Queue.bounded<WatchRequest, EtcdError>(maxWaitingRequests)
        const clock = yield* Clock.Clock
        const nowMillis = () => Monotonic.millisOf(clock)
        const watchers = yield* Effect.acquireRelease(
          Effect.sync(() => new Watchers({ header, nowMillis, checkRead, wake: () => hasWork.openUnsafe() })),
          (opened) => Effect.sync(() => opened.close())
        )

        // One fiber moves the requests to the inbox. It passes on their failure, but not their end, because
        // the watches continue after the client has sent its last request. It offers no more at once than the
        // inbox holds, or it would wait for space without having woken the stream.
        yield* Stream.chunks(requests).pipe(
          Stream.map(Arr.chunksOf(maxWaitingRequests)),
          Stream.flattenIterable,
          Stream.runForEach((batch) => Effect.andThen(Queue.offerAll(inbox, batch), hasWork.open)),
          Effect.catch((error) => Effect.andThen(Queue.fail(inbox, error), hasWork.open)),
          Effect.forkScoped
        )
        // Another fiber is the progress timer.
        yield* Effect.sync(() => watchers.onProgressInterval()).pipe(
          Effect.schedule(Schedule.spaced(progressMillis)),
          Effect.forkScoped
        )

        /** Handles the requests, and adds the events and notices that are due. It runs inside a read. */
        const computeResponses = (state: KvState, received: ReadonlyArray<WatchRequest>) => {
          const answers = received.flatMap((request) => watchers.handle(state, request))
          // The read may have waited behind other reads, which may have made memory scarce again. In that
          // case the events stay in the store, and the loop below tries again.
          const hasCapacity = account.hasCapacity()
          if (!hasCapacity) hasWork.openUnsafe()
          const delivered = hasCapacity ? watchers.deliver(state) : []
          heldBytes = countEventBytes(delivered)
          account.add(heldBytes)
          return [...answers, ...delivered]
        }

        return Effect.gen(function* () {
          // The protocol pulls again only when it has passed on the previous batch.
          account.add(-heldBytes)
          while (true) {
            yield* hasWork.await
            yield* account.awaitCapacity
            // A change opens the latch while its command is being applied. Yielding lets the node apply the
            // rest of its batch of commands, so that all their changes go into one response.
            yield* Effect.yieldNow
            // The latch is closed before the work is taken, so that anything that comes later opens it again.
            yield* hasWork.close
            const received = yield* Queue.clear(inbox)
            const responses = yield* read((state) => computeResponses(state, received), "stale")
            if (Arr.isArrayNonEmpty(responses)) return responses
          }
        })
      })
    ).pipe(Stream.scoped)
})
