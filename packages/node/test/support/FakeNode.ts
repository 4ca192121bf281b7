/**
 * A real HTTP server in front of a partly fake node, for tests of the admin API.
 *
 * Underneath is a real cluster of one node (see `Serving.ts`), which runs the state machine `Total`. The
 * server sees it through a wrapper, which pretends that the cluster has the voters n1 and n2. The test
 * chooses the leader, the health and the errors that the wrapper reports, and reads which calls it has got.
 */
import { StoreId, ClusterId, NodeId } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import type { AnyRaftError, NodeStopped, RaftError } from "@effect-raft/core/RaftError"
import * as RaftNode from "@effect-raft/core/RaftNode"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeHttp from "../../src/NodeHttp.ts"
import { requestHeader } from "../../../../tests/support/Http.ts"
import * as HttpProbe from "../../../../tests/support/HttpProbe.ts"
import { layerNode } from "./Serving.ts"
import { Total } from "./Total.ts"

/** Controls the wrapper, and records its calls. A test assigns to the fields directly. */
export interface FakeNode {
  /** If this is set, `ready`, `catchUp`, `changeMembership` and `backup` fail with it. */
  failWith: AnyRaftError | undefined
  /** The leader in the node's status. At first it is the node itself. */
  leader: NodeId | null
  /** The health in the node's status. At first the node is healthy. */
  health: RaftNode.Health
  /** How often the server has called `ready` or `catchUp`, which both wait for all committed writes. */
  catchUps: number
  /** The membership changes that the server has requested. They have no effect on the members. */
  readonly changes: Array<Membership.MembershipChange>
  /** Stands in for the node's method of this name. At first it returns false. */
  retryScheduled: RaftNode.RaftNode["Service"]["retryScheduled"]
  /** Makes the node's `failure` report this error, as if it had stopped. The real node keeps running. */
  readonly stop: (error: RaftError) => Effect.Effect<void>
}

/** What {@link serving} gives to a test. */
export interface Serving {
  /** Sends a request to the server. */
  readonly ask: (
    method: string,
    path: string,
    options?: Omit<HttpProbe.ProbeRequest, "port" | "method" | "path">
  ) => Effect.Effect<HttpProbe.Answer>
  readonly raft: FakeNode
  /** The state machine of the real node. */
  readonly total: Total["Service"]
  /** The port of the HTTP server. */
  readonly port: number
}

/** The membership that the wrapper reports. Its addresses are made up, as are those of n2 below. */
const membership = Membership.ofVoters({ n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" })

/** The URL that the server advertises as its own. */
const ownUrl = "http://self"
const urlOfN2 = "http://127.0.0.1:8002"
const clientAddressOfN2 = "127.0.0.1:9002"

/** The members as the admin API of n1 should return them. */
export const members = [
  { id: "n1", address: "127.0.0.1:7001", membership: "voter", http: ownUrl, clients: null, refusal: null },
  {
    id: "n2",
    address: "127.0.0.1:7002",
    membership: "voter",
    http: urlOfN2,
    clients: clientAddressOfN2,
    refusal: null
  }
]

/**
 * Runs a test with a server and a node of its own. `name` is the id that the node claims to have. With "n3",
 * for example, it is not a member.
 */
export const serving = <A, E>(test: (context: Serving) => Effect.Effect<A, E>, name = "n1") => {
  const nodeId = NodeId.make(name)
  const failure = Deferred.makeUnsafe<never, RaftError<NodeStopped>>()
  const raft: FakeNode = {
    failWith: undefined,
    leader: nodeId,
    health: {
      state: "Healthy",
      lagMillis: 0,
      unflushedMillis: 0,
      fsyncMillis: 1,
      clockSkewSeconds: 0,
      logAheadSeconds: 0
    },
    catchUps: 0,
    changes: [],
    retryScheduled: () => Effect.succeed(false),
    stop: (error) => Effect.asVoid(Deferred.fail(failure, error as RaftError<NodeStopped>))
  }

  /** Calls `record`, and then runs `effect`, or fails instead if the test has set `failWith`. */
  const orFail = <A2, E2, R>(effect: Effect.Effect<A2, E2, R>, record?: () => void) =>
    Effect.suspend((): Effect.Effect<A2, E2, R> => {
      record?.()
      // The cast trusts the test to choose an error that this method can have.
      return raft.failWith === undefined ? effect : Effect.fail(raft.failWith as E2)
    })
  const countCatchUp = () => {
    raft.catchUps += 1
  }
  const wrap = (real: RaftNode.RaftNode["Service"]): RaftNode.RaftNode["Service"] => ({
    ...real,
    nodeId,
    status: Effect.map(real.status, (status) => ({
      ...status,
      // The real ids are random, so a test could not compare them.
      clusterId: ClusterId.make("c".repeat(32)),
      storeId: StoreId.make("d".repeat(32)),
      nodeId,
      membership,
      leader: raft.leader,
      health: raft.health
    })),
    attributesOf: (id) => (id === "n2" ? { http: urlOfN2 } : {}),
    clientAddressOf: (id) => (id === "n2" ? clientAddressOfN2 : undefined),
    ready: orFail(real.ready, countCatchUp),
    catchUp: orFail(real.catchUp, countCatchUp),
    changeMembership: (change) => orFail(Effect.succeed(membership), () => raft.changes.push(change)),
    retryScheduled: (id) => raft.retryScheduled(id),
    backup: orFail(real.backup),
    failure: Deferred.await(failure)
  })

  // `catchUp` needs a leader, so the server starts only when the real node has elected itself.
  const electedNode = Effect.tap(RaftNode.RaftNode, ({ catchUp }) => Effect.orDie(catchUp))
  const layer = NodeHttp.layer({ listen: "127.0.0.1:0", url: ownUrl }).pipe(
    Layer.provide(Layer.effect(RaftNode.RaftNode, Effect.map(electedNode, wrap))),
    Layer.provideMerge(layerNode)
  )
  return Effect.flatMap(Effect.all([NodeHttp.Server, Total]), ([{ port }, total]) =>
    test({
      ask: (method, path, options) =>
        HttpProbe.send({
          port,
          method,
          path,
          ...options,
          headers: { ...requestHeader, ...options?.headers }
        }),
      raft,
      total,
      port
    })
  ).pipe(Effect.provide(layer))
}
