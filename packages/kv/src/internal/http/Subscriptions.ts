/**
 * The subscriptions of an HTTP client. When the connection is lost, a subscription continues at the next endpoint, with a request that says what its
 * consumer has received.
 */
import { trackMisses } from "@effect-raft/core/RaftClientTransport"
import * as Monotonic from "@effect-raft/core/Monotonic"
import { AccessDenied, RaftError, Unreachable } from "@effect-raft/core/RaftError"
import type { Channel } from "@effect-raft/core/StateMachine"
import type { Endpoint } from "@effect-raft/node/Endpoint"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import * as Frames from "./Frames.ts"
import type { KvApi } from "./KvApi.ts"
import * as Refusals from "./Refusals.ts"

export interface Options {
  readonly endpoints: ReadonlyArray<Endpoint<typeof KvApi>>
  /** How long a node may take until its response begins. */
  readonly attemptTimeoutMillis: number
  /** How long to look for a node that serves the subscription. */
  readonly timeoutMillis: number
  readonly pauses: Schedule.Schedule<Duration.Duration>
}

/** A node that has sent nothing for this time is lost. */
const silenceMillis = 3 * Frames.aliveMillis

export const make = ({
  attemptTimeoutMillis,
  endpoints,
  pauses,
  timeoutMillis
}: Options): Channel["subscribe"] => {
  let current = 0

  const framesOf = ({ request, url }: Endpoint<typeof KvApi>, payload: Uint8Array, limitMillis: number) =>
    Stream.unwrap(request(({ machine }) => machine.subscribe({ payload }), limitMillis)).pipe(
      Stream.mapError((failure): Failure =>
        "error" in failure && (failure.error === "InvalidCredentials" || failure.error === "Unauthenticated")
          ? new AccessDenied({ kind: failure.error, detail: failure.message })
          : failure
      ),
      Stream.timeoutOrElse({
        duration: silenceMillis,
        orElse: () => Stream.fail({ message: `${url} has sent nothing for ${silenceMillis} ms` })
      }),
      Frames.decode,
      Stream.concat(Stream.fail({ message: `${url} has closed the connection` })),
      // The first one only shows that the node answers. The next one comes after a second at the latest.
      Stream.drop(1),
      Stream.mapEffect((frame) => {
        if (frame._tag === "AccessDenied") return Effect.fail<Failure>(frame)
        return frame._tag === "End" ? Effect.fail({ message: frame.reason }) : Effect.succeed(frame)
      })
    )

  return ({ isMiss, request }) =>
    Stream.unwrap(
      Effect.map(Clock.Clock, (clock) => {
        /** Set by the first attempt since a node served the subscription. */
        let deadlineMillis: number | undefined
        const remainingMillis = () => {
          const nowMillis = Monotonic.millisOf(clock)
          deadlineMillis ??= nowMillis + timeoutMillis
          return deadlineMillis - nowMillis
        }
        let previous: Failure | undefined
        const newRefusals = () => Refusals.make<Failure>(endpoints.length)
        let refusals = newRefusals()
        const misses = trackMisses(endpoints.length, isMiss)
        let next: number | undefined
        const attempt = Stream.suspend(() => {
          // Its own turn, so that it tries each endpoint although other subscriptions fail too.
          const asked = next ?? current
          const limitMillis = Math.ceil(Math.min(attemptTimeoutMillis, remainingMillis()))
          return framesOf(endpoints[asked]!, request(), limitMillis).pipe(
            Stream.map((frame) => {
              refusals = newRefusals()
              deadlineMillis = previous = undefined
              current = asked
              return frame._tag === "Item" ? frame.bytes : noItem
            }),
            misses.failOnMiss((): Failure => ({ message: `${endpoints[asked]!.url} lacks the history` })),
            Stream.mapError((failure: Failure) => {
              refusals.add(asked, failure)
              next = (asked + 1) % endpoints.length
              if (current === asked) current = next
              // An attempt that the deadline cuts short says nothing about its node; the one before does.
              const isCutShort = remainingMillis() < 1 && !(failure instanceof AccessDenied)
              return (previous = isCutShort ? (previous ?? failure) : failure)
            })
          )
        })
        return attempt.pipe(
          misses.orLastMiss,
          Stream.retry(($) =>
            Schedule.while(
              $(pauses),
              ({ duration, input }) =>
                !(input instanceof AccessDenied || refusals.isByAll()) &&
                Duration.toMillis(duration) < remainingMillis()
            )
          ),
          Stream.filter((bytes) => bytes !== noItem),
          Stream.mapError((last) => {
            if (last instanceof AccessDenied) return new RaftError({ reason: last })
            const failure = refusals.settle(last)
            const waitedMillis = Refusals.isRefusal(failure) ? 0 : timeoutMillis
            return new RaftError({ reason: new Unreachable({ detail: failure.message, waitedMillis }) })
          })
        )
      })
    )
}

interface Failure {
  readonly message: string
}

/** Stands for a heartbeat, which resets the retry policy like an item. */
const noItem = new Uint8Array(0)
