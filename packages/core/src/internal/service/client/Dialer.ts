/**
 * Opens a client's connections to the nodes of one cluster. Each `Router` has a dialer, and `Subscriptions`
 * has another.
 *
 * It combines `Endpoints`, which chooses the next node and the pause before it, with `Spares`, which keeps
 * handshakes running and holds unused connections. The dialer adds the timeouts, and checks that all nodes
 * belong to the same cluster. A failed attempt ends with `ConnectFailed`, and it is up to the caller to try
 * again.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as MutableRef from "effect/MutableRef"
import * as Random from "effect/Random"
import {
  type ClientConnection,
  ConnectFailed,
  type RaftClientTransport,
  checkHello
} from "../ports/RaftClientTransport.ts"
import type { ClusterId } from "../../raft/model/ClusterIdentity.ts"
import type { ClusterName, GroupId } from "../../raft/model/NodeId.ts"
import { steppedTimeout } from "../../util/SteppedTimeout.ts"
import { Endpoints } from "./Endpoints.ts"
import * as Spares from "./Spares.ts"

/** The decoded `ClientOptions`, and what else the parts of one client share. */
export interface Settings {
  readonly transport: RaftClientTransport["Service"]
  /** Must have no duplicates, or two questions of `StalledLeaderProbe` would claim the same connection. */
  readonly endpoints: ReadonlyArray<string>
  readonly clusterName: ClusterName
  /** The configured cluster, or the one to which the client connected first. All its dialers share it. */
  readonly clusterId: MutableRef.MutableRef<ClusterId | null>
  readonly groupId: GroupId
  readonly machineName: string
  readonly timeoutMillis: number
  readonly connectTimeoutMillis: number
  readonly stallTimeoutMillis: number
  readonly maxCalls: number
}

/**
 * The pause after a round in which all endpoints have failed doubles from the first of these to the second.
 */
const initialBackoffMillis = 4
export const maxBackoffMillis = 250

/**
 * The deadline of a handshake, in connect timeouts. After the first of them the client tries other nodes, but
 * lets the handshake continue, because dialling a slow node again would add to its work.
 */
const connectTimeoutsPerHandshake = 8

/**
 * The shorter deadline of a dial that the host has not answered at all. Starting over wastes no work of a
 * node, and the name may resolve to a new address by then.
 */
const connectTimeoutsPerDial = 2

export type Dialer = ReturnType<typeof make>

export const make = (settings: Settings) => {
  const { clusterName, connectTimeoutMillis, groupId, machineName, transport } = settings
  const endpoints = new Endpoints(settings.endpoints)

  const pauseMillis = (): number =>
    endpoints.pauseMillis(initialBackoffMillis, maxBackoffMillis, spares.findNeverUsed())
  /** Closed during a pause. Opening it ends the pause early. */
  const mayDial = Latch.makeUnsafe(true)

  /** Pauses if a round of the endpoints has just ended without success. */
  const backOff = Effect.gen(function* () {
    const millis = pauseMillis()
    if (millis === 0) return
    mayDial.closeUnsafe()
    // Random, so that clients that failed together do not retry together.
    yield* Effect.timeoutOption(mayDial.await, yield* Random.nextBetween(millis / 2, millis))
  }).pipe(Effect.ensuring(mayDial.open))

  /** Ends a pause, and tries all endpoints before the next one. */
  const beginRound = (): void => {
    endpoints.forgetFailures()
    mayDial.openUnsafe()
  }

  /**
   * Fails unless the node belongs to the client's cluster. If the client has no cluster id yet, it adopts the
   * node's.
   *
   * The node checks the id during the handshake, but that is not enough: the node may have no cluster yet, or
   * another connection may have set the client's id since this dial began.
   */
  const checkCluster = (endpoint: string, { handshake }: ClientConnection) => {
    // Such a node could create a different cluster while the connection is open.
    if (handshake.clusterId === null) {
      const detail = `node ${handshake.nodeId} does not belong to a cluster yet. Its log and its status say what it is waiting for`
      return Effect.fail(new ConnectFailed({ endpoint, detail, isRefusal: false }))
    }
    const clusterId = MutableRef.updateAndGet(settings.clusterId, (id) => id ?? handshake.clusterId)
    // The expected name and group are taken from the handshake, because the node has already checked them.
    const detail = checkHello({ ...handshake, clusterId, machineName }, handshake)
    return detail === undefined
      ? Effect.void
      : Effect.fail(new ConnectFailed({ endpoint, detail, isRefusal: true }))
  }

  const failAfter = (endpoint: string, millis: number) =>
    steppedTimeout(millis, () =>
      Effect.fail(new ConnectFailed({ endpoint, detail: `no reply within ${millis} ms`, isRefusal: false }))
    )

  /**
   * Runs when a handshake succeeds, even if nobody is waiting for it any more, and again in `connect`, which
   * may return a spare without a new handshake.
   */
  const markConnected = (endpoint: string) => Effect.sync(() => endpoints.recordConnected(endpoint))

  const spares = Spares.make((endpoint, handler) => {
    const clusterId = MutableRef.get(settings.clusterId)
    const dialTimeoutMillis = connectTimeoutsPerDial * connectTimeoutMillis
    const options = { endpoint, clusterName, clusterId, groupId, machineName, handler, dialTimeoutMillis }
    return transport.connect(options).pipe(
      failAfter(endpoint, connectTimeoutsPerHandshake * connectTimeoutMillis),
      Effect.tap((connection) => checkCluster(endpoint, connection)),
      Effect.tap(markConnected(endpoint))
    )
  })

  /** Waits for the next endpoint for one connect timeout. Its handshake continues in `spares` after that. */
  const openNext = Effect.gen(function* () {
    yield* backOff
    const endpoint = endpoints.next(spares.findNeverUsed())
    return yield* spares.open(endpoint).pipe(failAfter(endpoint, connectTimeoutMillis))
  })

  return {
    endpoints,
    beginRound,
    /** Whether `connect` would begin with a pause. */
    mustPause: () => pauseMillis() > 0,
    isPausing: () => !mayDial.isOpen(),
    /** Connects to the given endpoint without a pause, and waits for as long as the handshake may take. */
    awaitHandshake: spares.open,
    /**
     * Makes one attempt to connect to the next node. If a handshake from an earlier attempt succeeds first,
     * it returns that connection instead.
     */
    connect: Effect.tap(Effect.raceFirst(spares.awaitAny, openNext), ({ endpoint }) =>
      markConnected(endpoint)
    )
  }
}
