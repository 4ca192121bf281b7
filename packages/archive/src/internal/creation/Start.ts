/**
 * Starts a node whose data is in files, and starts it again after a restore. Restorer has the steps.
 */
import { fromReason, NoLeader } from "@effect-raft/core/RaftError"
import { RaftNode, type RaftStatus } from "@effect-raft/core/RaftNode"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { Service } from "../stores/Service.ts"
import type * as Guard from "./Guard.ts"
import * as Restorer from "./Restorer.ts"
import type * as RestoreSetting from "./RestoreSetting.ts"

/**
 * The layer of a node and its admin API. The API and the application get the service that `mapNode` returns.
 */
export type MakeNode<E> = (
  mapNode: (node: RaftNode["Service"]) => RaftNode["Service"]
) => Layer.Layer<RaftNode, E>

export interface Options<E> {
  readonly store: Service
  readonly setting: RestoreSetting.RestoreSetting | undefined
  readonly place: Restorer.Place
  readonly makeNode: MakeNode<E>
  /** Builds a node with its guard. */
  readonly build: (
    node: Layer.Layer<RaftNode, E>,
    restore: Guard.Restore | undefined
  ) => Effect.Effect<Context.Context<RaftNode>, E, Scope.Scope>
}

/** Returns false if the node stops first. `RaftNode.failure` reports why. */
const awaitStatus = (node: RaftNode["Service"], holds: (status: RaftStatus) => boolean) =>
  node.statusChanges.pipe(
    Stream.filter(holds),
    Stream.runHead,
    Effect.match({ onSuccess: (found) => found._tag === "Some", onFailure: () => false })
  )

const hasAllVoters = ({ membership }: RaftStatus): boolean =>
  membership.learners.every(({ autoPromote }) => autoPromote !== true)

export const start = Effect.fnUntraced(function* <E>({ build, makeNode, place, setting, store }: Options<E>) {
  const restorer = Restorer.make(store, place)
  while (true) {
    let lacksVoters = yield* restorer.finish
    const notReady = Effect.fail(fromReason(new NoLeader({ waitedMillis: 0 })))
    const layer = makeNode((own) => ({
      ...own,
      // Without a cluster, `ready` would wait for a leader until it times out.
      ready: Effect.flatMap(own.status, ({ bootstrapBlockedReason }) =>
        lacksVoters || bootstrapBlockedReason !== null ? notReady : own.ready
      )
    }))
    const staged = yield* Deferred.make<true>()
    const run: Guard.Restore["run"] =
      setting !== undefined && Restorer.isRestorer(place)
        ? (...given) =>
            Effect.asVoid(Effect.andThen(restorer.stage(...given), Deferred.succeed(staged, true)))
        : undefined
    const scope = yield* Scope.fork(yield* Effect.scope)
    const context = yield* Scope.provide(build(layer, setting && { setting, run }), scope)
    const node = Context.get(context, RaftNode)

    // The application keeps the services that it is built with, so it gets no node that a restore may still
    // replace.
    const joined = awaitStatus(node, ({ clusterId }) => clusterId !== null)
    if (run !== undefined && (yield* Effect.raceFirst(Deferred.await(staged), Effect.as(joined, false)))) {
      yield* Scope.close(scope, Exit.void)
      continue
    }
    const becomeReady = Effect.gen(function* () {
      if (!(yield* awaitStatus(node, hasAllVoters))) return
      lacksVoters = false
      yield* Effect.catch(restorer.forget, ({ message }) => Effect.logWarning(message))
    })
    if (lacksVoters) yield* Effect.forkScoped(becomeReady)
    return context
  }
})
