/**
 * The calls that the tests of overload make on the cluster of `LoadSpike.ts`, and the routes by which those
 * calls reach it.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Session from "../../src/internal/machines/sessions/Session.ts"
import { type Call, CostlyMachine, runCallers, timed, type World } from "./LoadSpike.ts"

/** A way for callers to reach the cluster. It returns the methods that they call. */
export type Route = (world: World) => Effect.Effect<CostlyMachine["Service"], unknown, Scope.Scope>

/** A session retries commands. It also has a queue of its own, in the caller's process. */
export const withSession = {
  "the leader": ({ cluster, leader }) => cluster.connect(leader),
  "a follower": ({ cluster, follower }) => cluster.connect(follower),
  "a remote client": ({ remote }) =>
    Effect.flatMap(remote.client(), ({ channel }) =>
      Effect.map(Session.make(channel), CostlyMachine.internals.makeMethods)
    )
} satisfies Record<string, Route>

const withoutSession = {
  "the leader, without a session": ({ cluster, leader }) => Effect.succeed(cluster.methods(leader)),
  "a follower, without a session": ({ cluster, follower }) => Effect.succeed(cluster.methods(follower)),
  "a remote client, without a session": ({ remote }) => remote.client(),
  // The leader accepts no clients, so the client has to use a follower.
  "a follower that forwards for a remote client": ({ leader, remote }) =>
    Effect.andThen(remote.close(leader), remote.client())
} satisfies Record<string, Route>

const routesByName = { ...withSession, ...withoutSession }

// These lists hold pairs of a name and a route, for `it.each`.
export const allRoutes = Object.entries<Route>(routesByName)
export const sessionRoutes = Object.entries<Route>(withSession)
export const routesNamed = (...names: ReadonlyArray<keyof typeof routesByName>) =>
  names.map((name): [string, Route] => [name, routesByName[name]])

/** An ordinary command, whose handler takes `millis`, and whose reply has `replyBytes`. */
export const work =
  (methods: CostlyMachine["Service"], { millis = 10, replyBytes = 0 } = {}): Call =>
  (id) =>
    methods.Work({ id, millis, replyBytes })

/** A command that counts as the renewal of a lease, and whose handler takes `millis`. */
export const renewal =
  (methods: CostlyMachine["Service"], { millis }: { readonly millis: number }): Call =>
  (id) =>
    methods.Renew({ id, millis, replyBytes: 0 })

/** Makes one call, and measures it. The caller gives up after `timeoutMillis`, by default never. */
export const callOnce = (call: Call, { timeoutMillis }: { readonly timeoutMillis?: number } = {}) =>
  timed(call, timeoutMillis)

/** Runs concurrent callers who have no timeout. Each makes `rounds` calls, one after the other. */
export const callPatiently = (
  call: Call,
  { callers, rounds = 1 }: { readonly callers: number; readonly rounds?: number }
) => runCallers(call, callers, rounds)

/** Makes five calls, one after the other, from which the leader learns what such a call costs. */
export const teachCost = (call: Call) => callPatiently(call, { callers: 1, rounds: 5 })
