/**
 * Adds a node to a running cluster of `effect-raft up`, for the dashboard's button (see `FaultActions`).
 *
 * A _plan_ lists the nodes of the cluster with their ports and directories (see `ClusterPlan`).
 * `authorization` is the Authorization header of the page's request, which is passed on to the admin API.
 */
import * as Effect from "effect/Effect"
import * as Semaphore from "effect/Semaphore"
import * as Host from "effect/net/Host"
import * as Operator from "../client/Operator.ts"
import * as TlsFlags from "../flags/TlsFlags.ts"
import type { Cluster } from "../cluster/Cluster.ts"
import * as ClusterPlan from "../cluster/ClusterPlan.ts"

/** How long a new node may take to become a member. */
const joinMillis = 30_000

export const make = (cluster: Cluster) => {
  /** Nodes are added one at a time, because two concurrent additions would choose the same name. */
  const oneAtATime = Semaphore.makeUnsafe(1).withPermits(1)
  /** The plan with all nodes that have joined. It grows with each addition that succeeds. */
  let currentPlan = cluster.plan
  /**
   * The larger plan of an addition that is under way or has failed. The next attempt reuses it. Making it
   * anew would check that the new node's ports are free, but that node's process may be holding them by now.
   */
  let pendingPlan: ClusterPlan.ClusterPlan | undefined

  /**
   * Starts a new node, adds it to the cluster, and saves the larger plan for the next `effect-raft up`. If
   * the node cannot join, its process is stopped if it is running, and the next call tries again with the
   * same node.
   */
  const addNode = Effect.fnUntraced(function* (authorization: string | undefined) {
    const largerPlan = pendingPlan ?? (yield* ClusterPlan.withAnother(currentPlan))
    // `withAnother` has appended the new node.
    const node = largerPlan.nodes.at(-1)!
    // `cluster.members` already has the node if an earlier attempt has failed.
    const member =
      cluster.members.find(({ plan }) => plan.id === node.id) ?? (yield* cluster.add(largerPlan, node))
    pendingPlan = largerPlan
    yield* member.start
    yield* member.ready.pipe(
      Effect.andThen(join(cluster, currentPlan, node, authorization)),
      Effect.onError(() => member.kill("SIGTERM"))
    )
    currentPlan = largerPlan
    pendingPlan = undefined
    yield* ClusterPlan.keep(largerPlan)
  })

  return { add: (authorization: string | undefined) => oneAtATime(addNode(authorization)) }
}

/**
 * Asks the leader, through the nodes of `plan`, to add the node as a learner, and to promote it to a voter
 * when it has caught up.
 *
 * A cluster of one vetoes that while its node lists only itself as a member. The user cannot change the
 * settings of a node of `up`, so this restarts the node with `--join`, and asks again.
 */
const join = (
  cluster: Cluster,
  plan: ClusterPlan.ClusterPlan,
  { id, peer }: ClusterPlan.NodePlan,
  authorization: string | undefined
) =>
  Operator.use(
    {
      endpoints: plan.nodes.map(({ url }) => url),
      timeoutMillis: joinMillis,
      tls: TlsFlags.none,
      user: authorization === undefined ? undefined : { authorization }
    },
    (admin) => {
      const addLearner = admin
        .changeMembership({
          _tag: "AddLearner",
          nodeId: id,
          address: Host.formatHostPort(peer),
          autoPromote: true
        })
        .pipe(
          // An earlier attempt, whose answer was lost, may already have added the node.
          Effect.catchIf(
            ({ reason }) => reason === "AlreadyMember",
            () => Effect.void
          )
        )
      return Effect.catchIf(
        addLearner,
        ({ reason }) => reason === "Vetoed" && plan.nodes.length === 1,
        () => Effect.andThen(cluster.members[0]!.restartJoining, addLearner)
      )
    },
    "effect-raft member list"
  )
