/**
 * A `RaftTest` cluster on virtual time whose nodes run the autopilot, set up as a user would do it.
 *
 * The autopilot adds and removes members to match the _declared members_, which it reads from a _member
 * source_, such as a StatefulSet in Kubernetes. Here the test controls what that source answers.
 */
import type * as Membership from "@effect-raft/core/Membership"
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import * as Autopilot from "../../src/Autopilot.ts"

/** The first `count` node ids: n1, n2, and so on. */
export const firstNodeIds = (count: number) => Array.from({ length: count }, (_, index) => `n${index + 1}`)

/** One read of the member source. */
type Read = Autopilot.MemberSource["Service"]["read"]

/** A read that declares these members, or that fails if they are `undefined`. */
const answerWith = (declared: ReadonlyArray<string> | undefined): Read =>
  declared === undefined
    ? Effect.fail(new Autopilot.SourceUnavailable({ message: "it is down" }))
    : Effect.succeed(Object.fromEntries(declared.map((id) => [id, `memory:${id}`])))

/** The voters and then the learners, as in "n1 n2 | n3". Without learners there is no bar. */
const formatMembers = ({ learners, voters }: Membership.Membership): string => {
  const voterIds = voters.map(({ id }) => id).toSorted()
  const learnerIds = learners.map(({ id }) => id).toSorted()
  if (learnerIds.length === 0) return voterIds.join(" ")
  return `${voterIds.join(" ")} | ${learnerIds.join(" ")}`
}

/** Starts a cluster with the state machine `Journal`, and commits one command. */
export const make = Effect.fnUntraced(function* (
  options: RaftTest.ClusterOptions & {
    /** The members that the source declares at first. Without this option, the autopilot has no source. */
    readonly declared?: ReadonlyArray<string>
    /** How long a node may delay its stop while the majority needs it. */
    readonly maxStopDelay?: Duration.Input
  } = {}
) {
  const { declared: initial, maxStopDelay, ...settings } = options
  /** What the source does when any node reads it. */
  let read = answerWith(initial)
  const source = initial && Layer.succeed(Autopilot.MemberSource, { read: Effect.suspend(() => read) })
  const cluster = yield* RaftTest.make(Journal, {
    ...settings,
    app: Autopilot.layer(RaftNode, { source, maxStopDelay })
  })
  yield* cluster.client(Journal).Append({ text: "first" })

  /** The autopilot of a running node. */
  const autopilot = (nodeId: string) => Context.get(cluster.app(nodeId), Autopilot.Autopilot)
  /** Waits for a leader, runs `use` on its node, and advances the time until that has finished. */
  const atLeader = <A, E>(use: (node: RaftNode["Service"]) => Effect.Effect<A, E>) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) => cluster.drive(use(cluster.node(leader))))
  /** The members according to the leader. "n1 n2 | n3" means the voters n1 and n2, and the learner n3. */
  const members = Effect.map(
    atLeader((node) => node.status),
    ({ membership }) => formatMembers(membership)
  )
  const setRead = (next: Read) =>
    Effect.sync(() => {
      read = next
    })
  return {
    cluster,
    autopilot,
    atLeader,
    members,
    /** From now on the source declares these members. With `undefined`, it fails instead. */
    declare: (nodeIds: ReadonlyArray<string> | undefined) => setRead(answerWith(nodeIds)),
    /** Replaces the source's `read` until the next `declare`, for example with one that is slow or dies. */
    setRead,
    /** What a node's autopilot says that it is waiting for, or `null` if it is idle. */
    activityOf: (nodeId: string) => Effect.map(autopilot(nodeId).status, ({ activity }) => activity),
    /**
     * Keeps writing through this node until the scope closes, and never retries a write. Returns the numbers
     * of writes that have succeeded and failed, which keep growing. A write fails if it takes over a second.
     */
    startWriter: Effect.fnUntraced(function* (nodeId: string) {
      const counts = { succeeded: 0, failed: 0 }
      yield* cluster
        .at(Journal, nodeId)
        .Append({ text: "more" })
        .pipe(
          Effect.timeout("1 second"),
          Effect.match({
            onSuccess: () => {
              counts.succeeded += 1
            },
            onFailure: () => {
              counts.failed += 1
            }
          }),
          Effect.repeat(Schedule.spaced("100 millis")),
          Effect.forkScoped
        )
      return counts
    })
  }
})
