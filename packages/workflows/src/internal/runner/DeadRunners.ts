/**
 * Releases the shards of a runner whose process has exited, so that other runners need not wait for its locks
 * to expire. (A runner is a process of Effect's cluster, which executes the _shards_ whose locks it holds.)
 * `RaftRunner` uses this for the option `fastFailover`, and always in `layerMemory`.
 *
 * This process keeps an idle connection to each registered runner. A runner's port is open from before it
 * takes its first lock until after it has stopped all work (see `RunnerSockets`). So if the connection breaks
 * and the port then refuses a new one, the runner's work has stopped. A runner that is merely slow, suspended
 * or cut off refuses no connections, and keeps its locks until they expire.
 *
 * A firewall that rejects connections looks like a closed port, which is why `fastFailover` is optional.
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

/**
 * How a probe has ended:
 *
 * - `broken`: The connection was open, and has ended.
 * - `refused`: No connection could be opened, because the port is closed.
 * - `unreachable`: No connection could be opened for another reason, such as a timeout.
 * - `dead`: The runner has certainly stopped. Only the probe of `MemoryRunners` can know that.
 */
type ProbeOutcome = "broken" | "refused" | "unreachable" | "dead"

/** Connects to a runner, and waits until the connection has ended or has failed to open. */
export type Probe = (runner: {
  readonly address: string
  /** The unique name of the runner's process. */
  readonly process: string
}) => Effect.Effect<ProbeOutcome>

/**
 * Whether an error of Node.js says that the port is closed. If a host name has several IP addresses, the
 * error contains one error for each of them, and all of them must say so.
 */
const isRefusal = (cause: unknown): boolean => {
  if (Predicate.hasProperty(cause, "errors") && Array.isArray(cause.errors))
    return cause.errors.every(isRefusal)
  return Predicate.hasProperty(cause, "code") && cause.code === "ECONNREFUSED"
}

const outcomeOf = ({ reason }: SocketError): ProbeOutcome => {
  if (reason._tag !== "SocketOpenError") return "broken"
  return isRefusal(reason.cause) ? "refused" : "unreachable"
}

/**
 * The probe for TCP. It sends nothing, and reads until the socket fails, which it also does when it is
 * closed.
 */
export const holdConnection =
  (dial: Dial): Probe =>
  ({ address }) =>
    Effect.gen(function* () {
      // The host may contain colons too, because Effect writes an IPv6 address without brackets.
      const colon = address.lastIndexOf(":")
      const runner = { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) }
      const socket = yield* NodeSocket.fromDuplex(dial(runner), { openTimeout: "5 seconds" })
      const reader = yield* socket.reader
      return yield* Effect.forever(reader.pull)
    }).pipe(Effect.scoped, Effect.flip, Effect.map(outcomeOf))

/**
 * How many more probes a runner gets after it has left the list. A runner that shuts down leaves the list and
 * closes its connections before it has stopped its work, so it can still be killed with its locks held. One
 * probe then sees that kill, and the next one the refusal. The third is spare, for a connection that the
 * dying process still accepts. Without a limit, we would watch forever whatever listens there next.
 */
const maxProbesSinceLeaving = 3

/** Watches all registered runners with `probe`, each in a fiber of its own, until the layer is closed. */
export const layer = (probe: Probe): Layer.Layer<never, never, ClusterMachine> =>
  Layer.effectDiscard(
    Effect.gen(function* () {
      const cluster = yield* ClusterMachine
      /** The fibers that run `watch`, by the name of the process that they watch. */
      const watchers = yield* FiberMap.make<string>()
      /** The names of the processes on the latest list of runners. */
      let registered = new Set<string>()

      /**
       * Releases the locks of a dead runner, and takes it off the list. A failure is logged, and not retried.
       */
      const release = Effect.fnUntraced(
        function* (address: string, process: string) {
          // The locks must be released first. The other runners ask for them as soon as the dead runner has
          // left the list, and would otherwise find them still taken.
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

      /** Probes a runner again and again, until it is found dead or has left the list. */
      const watch = Effect.fnUntraced(function* (address: string, process: string) {
        // A refusal counts only after a connection has been open. An address that has never answered may lead
        // somewhere else from this host, as "localhost" does, while the runner is alive.
        let hasConnected = false
        let probesSinceLeaving = 0
        while (probesSinceLeaving < maxProbesSinceLeaving) {
          probesSinceLeaving = registered.has(process) ? 0 : probesSinceLeaving + 1
          const outcome = yield* probe({ address, process })
          const isDead = outcome === "dead" || (outcome === "refused" && hasConnected)
          if (isDead) return yield* release(address, process)
          if (outcome === "broken") hasConnected = true
          // A broken connection is the first sign of an exit, so the probe that can confirm it follows
          // quickly.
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
