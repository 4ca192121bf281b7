/** The HTTP server on a node whose status and errors the test selects. Its members are `n1` and `n2`. */
import { StoreId, ClusterId, NodeId } from "@effect-raft/core/Identity"
import * as Membership from "@effect-raft/core/Membership"
import type { AnyRaftError, NodeStopped, RaftError } from "@effect-raft/core/RaftError"
import * as RaftNode from "@effect-raft/core/RaftNode"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as NodeHttp from "../../src/NodeHttp.ts"
import * as HttpProbe from "../../../../tests/support/HttpProbe.ts"
import { layerNode } from "./Serving.ts"
import { Total } from "./Total.ts"

export interface FakeNode {
  /** The error of every call from now on, if any. */
  failWith: AnyRaftError | undefined
  leader: NodeId | null
  health: RaftNode.Health
  /** How often the server has waited for all committed writes. */
  catchUps: number
  /** The requested membership changes. */
  readonly changes: Array<Membership.MembershipChange>
  retryScheduled: RaftNode.RaftNode["Service"]["retryScheduled"]
  readonly stop: (error: RaftError) => Effect.Effect<void>
}

export interface Serving {
  readonly ask: (
    method: string,
    path: string,
    options?: Omit<HttpProbe.Question, "port" | "method" | "path">
  ) => Effect.Effect<HttpProbe.Answer>
  readonly raft: FakeNode
  readonly total: Total["Service"]
  readonly port: number
}

const membership = Membership.ofVoters({ n1: "127.0.0.1:7001", n2: "127.0.0.1:7002" })

/** The members, as the API returns them. */
export const members = [
  {
    id: "n1",
    address: "127.0.0.1:7001",
    membership: "voter",
    http: "http://self",
    clients: null,
    refusal: null
  },
  {
    ...{ id: "n2", address: "127.0.0.1:7002", membership: "voter" },
    ...{ http: "http://127.0.0.1:8002", clients: "127.0.0.1:9002", refusal: null }
  }
]

/** Runs a test with its own server. */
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
  const orFail = <B, E, R>(effect: Effect.Effect<B, E, R>, record?: () => void) =>
    Effect.suspend((): Effect.Effect<B, E, R> => {
      record?.()
      // The test chooses a reason that the method can have.
      return raft.failWith === undefined ? effect : Effect.fail(raft.failWith as E)
    })
  const node = Effect.map(
    // It waits for the election.
    Effect.tap(RaftNode.RaftNode, ({ catchUp }) => Effect.orDie(catchUp)),
    (real): RaftNode.RaftNode["Service"] => ({
      ...real,
      nodeId,
      status: Effect.map(real.status, (status) => ({
        ...status,
        ...{
          clusterId: ClusterId.make("c".repeat(32)),
          storeId: StoreId.make("d".repeat(32)),
          nodeId,
          membership
        },
        ...{ leader: raft.leader, health: raft.health }
      })),
      attributesOf: (id) => (id === "n2" ? { http: "http://127.0.0.1:8002" } : {}),
      clientAddressOf: (id) => (id === "n2" ? "127.0.0.1:9002" : undefined),
      ready: orFail(real.ready, () => (raft.catchUps += 1)),
      catchUp: orFail(real.catchUp, () => (raft.catchUps += 1)),
      changeMembership: (change) => orFail(Effect.succeed(membership), () => raft.changes.push(change)),
      retryScheduled: (id) => raft.retryScheduled(id),
      backup: orFail(real.backup),
      failure: Deferred.await(failure)
    })
  )
  return Effect.flatMap(Effect.all([NodeHttp.Server, Total]), ([{ port }, total]) =>
    test({
      ask: (method, path, options) => HttpProbe.ask({ port, method, path, ...options }),
      raft,
      total,
      port
    })
  ).pipe(
    Effect.provide(
      NodeHttp.layer({ listen: "127.0.0.1:0", url: "http://self" }).pipe(
        Layer.provide(Layer.effect(RaftNode.RaftNode, node)),
        Layer.provideMerge(layerNode)
      )
    )
  )
}
