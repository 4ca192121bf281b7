/**
 * A node whose `members` name only itself creates a cluster without asking anybody. That is right on the
 * first day. If the cluster has grown since, and the node loses its directory, it would create a second one.
 * An archive knows better; without one, all that the node can do is to wait for its peers, and to warn while
 * that is the only protection (docs/decisions/irreversible-steps.md).
 */
import * as Membership from "@effect-raft/core/Membership"
import type { Administration } from "@effect-raft/core/RaftNode"
import { CreationGuard } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { isIP } from "node:net"
import type { AnyStatus } from "./AnyNode.ts"

/** A peer gives up a dial that hangs after 5 seconds, and dials again about a second later. */
const redialMillis = 10_000

/**
 * How long peers may still resolve a name to the machine that the node has left. It is the default of
 * Kubernetes.
 */
const dnsCacheMillis = 30_000

const reminderMillis = 3_600_000

/** How long it takes at most until running peers have dialled this address. */
export const listenMillis = (address: string): number => {
  const host = address.replace(/:\d+$/, "").replace(/^\[|\]$/g, "")
  return isIP(host) !== 0 || host === "localhost" ? redialMillis : redialMillis + dnsCacheMillis
}

/** The `CreationGuard` of such a node. The node interrupts it when a member of a cluster connects. */
export const makeGuard = (address: string) =>
  Effect.fnUntraced(function* (_owner: unknown, report: (reason: string) => void) {
    const millis = listenMillis(address)
    const reason = `it first listens for ${millis / 1000} seconds, in case it has lost its data and other members are running`
    report(reason)
    yield* Effect.logInfo(
      `This node is empty and is the only bootstrap member. Before it creates a cluster, ${reason}`
    )
    yield* Effect.sleep(millis)
  })

/** Returns early if the node stops, which `failure` reports. */
const awaitStatus = (node: Administration, holds: (status: AnyStatus) => boolean) =>
  node.statusChanges.pipe(
    Stream.filter(holds),
    Stream.runHead,
    Effect.match({ onSuccess: (found) => found._tag === "Some", onFailure: () => false })
  )

/**
 * Builds `layer` with the guard, and waits while that listens. Otherwise an application that sends a command
 * when it starts would fail, and start again before the cluster is ever created.
 */
export const listenFirst = <Id, E>(
  layer: Layer.Layer<Id, E>,
  running: Effect.Effect<Administration, never, Id>,
  address: string
): Layer.Layer<Id, E> =>
  Layer.provide(layer, Layer.succeed(CreationGuard, makeGuard(address))).pipe(
    Layer.tap((context) =>
      Effect.provideContext(running, context).pipe(
        Effect.flatMap((node) => awaitStatus(node, ({ clusterId }) => clusterId !== null)),
        // A node that has met a cluster without a leader waits for longer.
        Effect.timeoutOption(listenMillis(address) + 1000)
      )
    )
  )

const othersOf = ({ membership, nodeId }: AnyStatus): ReadonlyArray<string> =>
  Membership.allMembers(membership).flatMap(({ id }) => (id === nodeId ? [] : [id]))

/** Warns when the cluster has other members, and every hour while that lasts. */
export const warnOfOthers = Effect.fnUntraced(function* (node: Administration) {
  while (yield* awaitStatus(node, (status) => othersOf(status).length > 0)) {
    yield* Effect.logWarning(
      `This node's settings list it as the only member, but its cluster also has ${othersOf(yield* node.status).join(", ")}. ` +
        "If it lost its directory, it could create a second, empty cluster. " +
        "List all members in its settings, or replace the list with join, and restart it"
    )
    yield* Effect.sleep(reminderMillis)
  }
})
