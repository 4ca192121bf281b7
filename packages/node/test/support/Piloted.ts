/** A test cluster with the autopilot, made as a user would make it, with a source that the test controls. */
import { RaftNode } from "@effect-raft/core/RaftNode"
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Context from "effect/Context"
import type * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { Journal } from "../../../../tests/support/fixtures/Journal.ts"
import * as Autopilot from "../../src/Autopilot.ts"

export const first = (count: number) => Array.from({ length: count }, (_, at) => `n${at + 1}`)

/** Without `declared` there is no source. */
export const make = Effect.fnUntraced(function* (
  options: RaftTest.ClusterOptions & {
    readonly declared?: ReadonlyArray<string>
    readonly maxStopDelay?: Duration.Input
  } = {}
) {
  const { declared: initial, maxStopDelay, ...settings } = options
  const answerWith = (
    declared: ReadonlyArray<string> | undefined
  ): Autopilot.MemberSource["Service"]["read"] =>
    declared === undefined
      ? Effect.fail(new Autopilot.SourceUnavailable({ message: "it is down" }))
      : Effect.succeed(Object.fromEntries(declared.map((id) => [id, `memory:${id}`])))
  let read = answerWith(initial)
  const source = initial && Layer.succeed(Autopilot.MemberSource, { read: Effect.suspend(() => read) })
  const cluster = yield* RaftTest.make(Journal, {
    ...settings,
    app: Autopilot.layer(RaftNode, { source, maxStopDelay })
  })
  yield* cluster.client(Journal).Append({ text: "first" })

  const autopilot = (nodeId: string) => Context.get(cluster.app(nodeId), Autopilot.Autopilot)
  const atLeader = <A, E>(use: (node: RaftNode["Service"]) => Effect.Effect<A, E>) =>
    Effect.flatMap(cluster.awaitLeader(), (leader) => cluster.drive(use(cluster.node(leader))))
  /** "n1 n2 | n3" are the voters and the learners. */
  const members = Effect.map(
    atLeader((node) => node.status),
    ({ membership: { learners, voters } }) =>
      [voters, learners]
        .map((list) =>
          list
            .map(({ id }) => id)
            .toSorted()
            .join(" ")
        )
        .filter((text) => text !== "")
        .join(" | ")
  )
  return {
    cluster,
    autopilot,
    atLeader,
    members,
    /** `undefined` makes the source fail. */
    declare: (nodeIds: ReadonlyArray<string> | undefined) =>
      Effect.sync(() => void (read = answerWith(nodeIds))),
    /** Replaces the source's `read` until the next `declare`. */
    setRead: (next: typeof read) => Effect.sync(() => void (read = next)),
    activityOf: (nodeId: string) => Effect.map(autopilot(nodeId).status, ({ activity }) => activity),
    /** Writes in the background, without a retry. Returns how many calls have succeeded and failed. */
    startWriter: Effect.fnUntraced(function* (nodeId: string) {
      const counts = { succeeded: 0, failed: 0 }
      yield* cluster
        .at(Journal, nodeId)
        .Append({ text: "more" })
        .pipe(
          Effect.timeout("1 second"),
          Effect.match({ onSuccess: () => (counts.succeeded += 1), onFailure: () => (counts.failed += 1) }),
          Effect.repeat(Schedule.spaced("100 millis")),
          Effect.forkScoped
        )
      return counts
    })
  }
})
