/**
 * The ways in which a test waits for its cluster. Each lets the time pass, and dies as soon as something has
 * failed in the testbed.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { Membership, NodeState, OptionSchema } from "@effect-raft/core/unstable"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schema from "effect/Schema"
import * as Struct from "effect/Struct"
import type { Time } from "../time/Time.ts"
import { type AnyNodes, NotReached } from "./Nodes.ts"
import type { Testbed } from "./Testbed.ts"

export interface Options {
  readonly time: Time
  readonly testbed: Testbed
  readonly timeoutScale: number
  /** The running nodes. */
  readonly up: () => ReadonlyArray<NodeId>
  readonly state: (nodeId: NodeId) => NodeState.NodeState
}

type Waits = Pick<
  AnyNodes<never>,
  "advance" | "awaitLeader" | "drive" | "finish" | "leaders" | "until" | "violated"
>

/** Far longer than the default grace periods of the library. */
const finishMillis = 120_000

const schema = OptionSchema.struct<NonNullable<Parameters<Waits["until"]>[2]>>()({
  withinMillis: Schema.optional(OptionSchema.MillisOrZero)
})

const leaderSchema = OptionSchema.struct<NonNullable<Parameters<Waits["awaitLeader"]>[0]>>()({
  ...schema.fields,
  among: Schema.optional(Schema.Array(Schema.String))
})

export const make = ({ state, testbed, time, timeoutScale, up }: Options): Waits => {
  const { check, hasFailed, seed } = testbed

  const notReached = (what: string, withinMillis: number) =>
    new NotReached({ what, withinMillis, seed, events: testbed.trace.story(20) })

  const until: Waits["until"] = Effect.fnUntraced(function* (what, holds, waiting) {
    const { withinMillis = 10_000 * timeoutScale } = OptionSchema.decodeOrThrow(schema, waiting)
    const isReached = holds() || (yield* time.until(() => hasFailed() || holds(), withinMillis))
    if (testbed.failures.first !== undefined || !isReached) yield* check
    if (!isReached) return yield* notReached(what, withinMillis)
  })

  // Detached, because the end of the test would wait for a child, without letting the time pass that its
  // finalizers need.
  const fork = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Effect.forkDetach(time.track(testbed.seeded(effect)), { startImmediately: true })

  const finish: Waits["finish"] = Effect.fnUntraced(function* (what, effect) {
    const fiber = yield* fork(effect)
    const hasEnded = () => fiber.pollUnsafe() !== undefined
    const withinMillis = finishMillis * timeoutScale
    if (hasEnded() || (yield* time.until(hasEnded, withinMillis))) return yield* Fiber.join(fiber)
    return yield* Effect.die(notReached(what, withinMillis))
  })

  const drive: Waits["drive"] = (effect, waiting) =>
    Effect.acquireUseRelease(
      fork(effect),
      (fiber) =>
        Effect.andThen(
          until("the call ends", () => fiber.pollUnsafe() !== undefined, waiting),
          () => Fiber.join(fiber)
        ),
      (fiber) =>
        fiber.pollUnsafe() ? Effect.void : finish("the interrupted call ends", Fiber.interrupt(fiber))
    )

  const leaders = () =>
    up()
      .filter((nodeId) => state(nodeId).role._tag === "Leader")
      .sort((a, b) => state(b).currentTerm - state(a).currentTerm)

  /** Whether a majority of the voters follow it in its term. */
  const isFollowed = (leader: NodeId): boolean =>
    Membership.votingSets(state(leader).membership).every((voters) => {
      const followers = up().filter(
        (nodeId) =>
          voters.some(({ id, storeId }) => id === nodeId && storeId === state(nodeId).storeId) &&
          NodeState.leaderOf(state(nodeId)) === leader &&
          state(nodeId).currentTerm === state(leader).currentTerm
      )
      return followers.length * 2 > voters.length
    })

  const awaitLeader: Waits["awaitLeader"] = Effect.fnUntraced(function* (waiting) {
    const { among } = OptionSchema.decodeOrThrow(leaderSchema, waiting)
    let leader: NodeId | undefined
    const isElected = () => {
      leader = leaders().find((nodeId) => (among?.includes(nodeId) ?? true) && isFollowed(nodeId))
      return leader !== undefined
    }
    yield* until("a leader is elected", isElected, Struct.omit(waiting ?? {}, ["among"]))
    return leader!
  })

  return {
    advance: (duration) => Effect.suspend(() => Effect.andThen(time.advance(toMillis(duration)), check)),
    until,
    drive,
    finish,
    leaders,
    awaitLeader,
    violated: Effect.andThen(time.until(hasFailed, Infinity), Effect.andThen(check, Effect.never))
  }
}

/** With a duration that is no number, or infinite, a wait would never end. */
const toMillis = (duration: Duration.Input): number => {
  const millis = typeof duration === "number" ? duration : Duration.toMillis(duration)
  if (Number.isFinite(millis) && millis >= 0) return millis
  throw new Error(`invalid advance: expected a finite duration of 0 or more, got ${millis} ms`)
}
