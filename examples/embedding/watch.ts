import { Effect, Layer, Schedule, Stream } from "effect"
import { RaftNode } from "@effect-raft/core/RaftNode"
import { Counter } from "./Counter.ts"

/** Calls `onLeader` with the current leader and with each later one, or with `null` while there is none. */
export const followLeader = (onLeader: (leader: string | null) => Effect.Effect<void>) =>
  RaftNode.use((node) =>
    node.statusChanges.pipe(
      Stream.map(({ leader }) => leader),
      Stream.changes,
      Stream.runForEach(onLeader)
    )
  ).pipe(Effect.forkScoped, Layer.effectDiscard)

/** Returns the total. On any node, it includes every write that was acknowledged before the report began. */
export const report = Effect.gen(function* () {
  const node = yield* RaftNode
  const counter = yield* Counter
  yield* node.catchUp
  // This read, and any number of further ones, needs no other node.
  return yield* counter.Total(undefined, { consistency: "stale" })
})

/** Runs `work` while this node is up to date, and again when it has caught up after an outage. */
export const whileUpToDate = <R>(work: Effect.Effect<never, never, R>) =>
  RaftNode.use((node) =>
    node.catchUp.pipe(
      Effect.andThen(Effect.raceFirst(work, node.outdated)),
      Effect.retry(Schedule.spaced("1 second"))
    )
  )
