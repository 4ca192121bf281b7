/**
 * Starts a node that has an archive and keeps its data in files. `archiver/Layer.ts` calls it to build the
 * node's layer.
 *
 * Usually the node is built once. For a restore from the archive it is built twice. The first node is empty,
 * and its _guard_, which decides whether empty nodes may create a cluster, stages the restored data in a
 * hidden folder. That node is then closed, the data is moved into place, and the second node starts on it.
 * `Restorer` explains the order of these steps.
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
 * Makes the layer of a node and its admin API. In place of the node's own service, the API and the
 * application get the one that `mapNode` returns.
 */
export type MakeNode<E> = (
  mapNode: (node: RaftNode["Service"]) => RaftNode["Service"]
) => Layer.Layer<RaftNode, E>

export interface Options<E> {
  /** The object store that holds the archive. */
  readonly store: Service
  /** The setting `restore`, if it is set. */
  readonly setting: RestoreSetting.RestoreSetting | undefined
  readonly place: Restorer.Place
  readonly makeNode: MakeNode<E>
  /** Builds a new instance of the node, whose guard gets `restore`. */
  readonly build: (
    node: Layer.Layer<RaftNode, E>,
    restore: Guard.Restore | undefined
  ) => Effect.Effect<Context.Context<RaftNode>, E, Scope.Scope>
}

/**
 * Waits for a status for which `holds` is true. Returns false if the node stops first. The error is dropped
 * here, because `RaftNode.failure` reports it.
 */
const awaitStatus = (node: RaftNode["Service"], holds: (status: RaftStatus) => boolean) =>
  node.statusChanges.pipe(
    Stream.filter(holds),
    Stream.runHead,
    Effect.match({ onSuccess: (found) => found._tag === "Some", onFailure: () => false })
  )

/** Whether no learner is waiting for its promotion, as the other members are after a restore. */
const hasAllVoters = ({ membership }: RaftStatus): boolean =>
  membership.learners.every(({ autoPromote }) => autoPromote !== true)

/**
 * Returns the services of the running node. On the node that is to restore, it returns only once that node
 * belongs to a cluster, or has stopped.
 */
export const start = Effect.fnUntraced(function* <E>({ build, makeNode, place, setting, store }: Options<E>) {
  const restorer = Restorer.make(store, place)
  // Each iteration builds one node. The loop repeats only if that node has staged a restore.
  while (true) {
    /**
     * True from a restore until the other members have become voters. The node is not ready meanwhile,
     * because as the only voter it would acknowledge writes that no other node has.
     */
    let lacksVoters = yield* restorer.finish
    const notReady = Effect.fail(fromReason(new NoLeader({ waitedMillis: 0 })))
    const layer = makeNode((original) => ({
      ...original,
      // `ready` also fails at once while the creation of the cluster is blocked. The original would wait for
      // a leader until it times out.
      ready: Effect.flatMap(original.status, ({ bootstrapBlockedReason }) =>
        lacksVoters || bootstrapBlockedReason !== null ? notReady : original.ready
      )
    }))

    const staged = yield* Deferred.make<true>()
    const stageAndSignal: Guard.Restore["run"] = (restoreSetting, owner, observed) =>
      restorer
        .stage(restoreSetting, owner, observed)
        .pipe(Effect.andThen(Deferred.succeed(staged, true)), Effect.asVoid)
    const mayRestore = setting !== undefined && Restorer.isRestorer(place)
    const restore =
      setting === undefined ? undefined : { setting, run: mayRestore ? stageAndSignal : undefined }

    const nodeScope = yield* Scope.fork(yield* Effect.scope)
    const context = yield* Scope.provide(build(layer, restore), nodeScope)
    const node = Context.get(context, RaftNode)

    if (mayRestore) {
      // The application keeps the services that it is built with, so it must not get a node that a restore
      // may still replace. Wait until the guard has staged a restore, or until the node has a cluster and so
      // needs none.
      const joined = awaitStatus(node, ({ clusterId }) => clusterId !== null)
      const hasStaged = yield* Effect.raceFirst(Deferred.await(staged), Effect.as(joined, false))
      if (hasStaged) {
        yield* Scope.close(nodeScope, Exit.void)
        continue
      }
    }

    const becomeReady = Effect.gen(function* () {
      const arePromoted = yield* awaitStatus(node, hasAllVoters)
      if (!arePromoted) return
      lacksVoters = false
      yield* Effect.catch(restorer.forget, ({ message }) => Effect.logWarning(message))
    })
    if (lacksVoters) yield* Effect.forkScoped(becomeReady)
    return context
  }
})
