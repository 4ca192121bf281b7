/**
 * Opens connections to the nodes of one cluster.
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

/** The decoded `ClientOptions`. */
export interface Settings {
  readonly transport: RaftClientTransport["Service"]
  /** Without duplicates, or two probes would use the same connection. */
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

/** The delay before a retry doubles from the first of these to the second. */
const initialBackoffMillis = 4
export const maxBackoffMillis = 250

/** The deadline of a handshake, during which the client may try other nodes. */
const connectTimeoutsPerHandshake = 8

/** A dial that no host has answered has cost no node any work, and the next one may find a new address. */
const connectTimeoutsPerDial = 2

export type Dialer = ReturnType<typeof make>

export const make = (settings: Settings) => {
  const { clusterName, connectTimeoutMillis, groupId, machineName, transport } = settings
  const endpoints = new Endpoints(settings.endpoints)

  const pauseMillis = (): number =>
    endpoints.pauseMillis(initialBackoffMillis, maxBackoffMillis, spares.findNew())
  /** Closed during a pause. */
  const mayDial = Latch.makeUnsafe(true)

  /** Pauses if all nodes have failed. */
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
   * The node has checked the cluster, unless it has none yet or another connection has set the client's
   * meanwhile.
   */
  const checkCluster = (endpoint: string, { handshake }: ClientConnection) => {
    // It may create another cluster while the connection is open.
    if (handshake.clusterId === null) {
      const detail = `node ${handshake.nodeId} does not belong to a cluster yet. Its log and its status say what it is waiting for`
      return Effect.fail(new ConnectFailed({ endpoint, detail, isRefusal: false }))
    }
    const clusterId = MutableRef.updateAndGet(settings.clusterId, (id) => id ?? handshake.clusterId)
    const detail = checkHello({ ...handshake, clusterId, machineName }, handshake)
    return detail === undefined
      ? Effect.void
      : Effect.fail(new ConnectFailed({ endpoint, detail, isRefusal: true }))
  }

  const failAfter = (endpoint: string, millis: number) =>
    steppedTimeout(millis, () =>
      Effect.fail(new ConnectFailed({ endpoint, detail: `no reply within ${millis} ms`, isRefusal: false }))
    )

  /** Both when a handshake ends, for which nobody may be waiting, and when a spare is used again. */
  const markConnected = (endpoint: string) => Effect.sync(() => endpoints.connected(endpoint))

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

  const openNext = Effect.gen(function* () {
    yield* backOff
    const endpoint = endpoints.next(spares.findNew())
    return yield* spares.open(endpoint).pipe(failAfter(endpoint, connectTimeoutMillis))
  })

  return {
    endpoints,
    beginRound,
    mustPause: () => pauseMillis() > 0,
    isPausing: () => !mayDial.isOpen(),
    /** Waits for a connection to one node, until its handshake's deadline. */
    awaitHandshake: spares.open,
    /** Tries the next node for the connect timeout, unless a handshake with an earlier one finishes first. */
    connect: Effect.tap(Effect.raceFirst(spares.awaitAny, openNext), ({ endpoint }) =>
      markConnected(endpoint)
    )
  }
}
