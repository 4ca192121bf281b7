/**
 * Releases the shards of a runner whose process has exited, without waiting for its locks to expire.
 *
 * A runner listens from before it takes a lock until after it has stopped its work. So if a connection to it
 * breaks and its port then refuses the next one, it does nothing more. A runner that is slow, suspended or
 * cut off refuses nothing.
 */
import * as NodeSocket from "@effect/platform-node/NodeSocket"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Layer from "effect/Layer"
import * as Predicate from "effect/Predicate"
import * as Schedule from "effect/Schedule"
import type { SocketError } from "effect/socket/Socket"
import * as Stream from "effect/Stream"
import { ClusterMachine } from "../../ClusterMachine.ts"
import type { Dial } from "./RunnerSockets.ts"

/** Watches a runner until its connection ends or cannot be opened, and says why. */
export type Probe = (runner: {
  readonly address: string
  readonly process: string
}) => Effect.Effect<"broken" | "refused" | "unreachable" | "dead">

/** A host name with several addresses fails with one error for each. All of them must refuse. */
const isRefusal = (cause: unknown): boolean =>
  Predicate.hasProperty(cause, "errors") && Array.isArray(cause.errors)
    ? cause.errors.every(isRefusal)
    : Predicate.hasProperty(cause, "code") && cause.code === "ECONNREFUSED"

const outcomeOf = ({ reason }: SocketError) =>
  reason._tag !== "SocketOpenError" ? "broken" : isRefusal(reason.cause) ? "refused" : "unreachable"

/** Connects to a runner, sends nothing, and waits until the connection ends. */
export const holdConnection =
  (dial: Dial): Probe =>
  ({ address }) =>
    Effect.gen(function* () {
      // Effect writes an IPv6 address without brackets.
      const colon = address.lastIndexOf(":")
      const runner = { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) }
      const socket = yield* NodeSocket.fromDuplex(dial(runner), { openTimeout: "5 seconds" })
      return yield* Effect.forever((yield* socket.reader).pull)
    }).pipe(Effect.scoped, Effect.flip, Effect.map(outcomeOf))

export const layer = (probe: Probe): Layer.Layer<never, never, ClusterMachine> =>
  Layer.effectDiscard(
    Effect.gen(function* () {
      const cluster = yield* ClusterMachine
      const watchers = yield* FiberMap.make<string>()
      let registered = new Set<string>()

      const release = Effect.fnUntraced(
        function* (address: string, process: string) {
          // In this order: the others ask for the locks as soon as the runner has left the list.
          yield* cluster.ReleaseAllShards({ address, process })
          if (!registered.has(process)) return
          yield* cluster.UnregisterRunner({ address, process })
          yield* Effect.logInfo(`The runner ${address} is refusing connections, so its shards were released`)
        },
        Effect.ignore({
          log: "Warn",
          message: "Cannot release the shards of a dead runner; its locks will expire"
        })
      )

      const watch = Effect.fnUntraced(function* (address: string, process: string) {
        // An address that has never answered may be wrong for this machine, such as localhost.
        let wasOpen = false
        // A runner leaves the list before it stops its work, and can still be killed then.
        for (let isLast = false; ; isLast = !registered.has(process)) {
          const outcome = yield* probe({ address, process })
          if (outcome === "dead" || (outcome === "refused" && wasOpen))
            return yield* release(address, process)
          if (isLast) return
          wasOpen ||= outcome === "broken"
          yield* Effect.sleep(outcome === "broken" ? "10 millis" : "1 second")
        }
      })

      yield* cluster.Runners.changes().pipe(
        Stream.runForEach((runners) => {
          registered = new Set(runners.map(({ process }) => process))
          return Effect.forEach(runners, ({ address, process }) =>
            FiberMap.run(watchers, process, watch(address, process), { onlyIfMissing: true })
          )
        }),
        Effect.tapError((error) => Effect.logDebug("Cannot watch the runners", error)),
        Effect.retry(Schedule.spaced("1 second")),
        Effect.withTracerEnabled(false),
        Effect.forkScoped
      )
    })
  )
