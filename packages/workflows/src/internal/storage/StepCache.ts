/**
 * Spares a replayed workflow a round trip for each earlier step. An execution (one pass through a workflow's
 * function) reads all saved steps with one query, and the storage answers its lookups from that _step cache_.
 * `layer` gives each execution its own, and drops it when the function exits.
 *
 * The cache makes a workflow neither skip a step nor repeat one, even if the node that answers lags:
 *
 * - It has no result that a retry or a restart has deleted. Those delete results only while the workflow is
 *   not running, and the query is linearizable and comes after the execution has begun.
 * - It never decides that a step must run. If it has no result, the state machine is asked.
 *
 * The first point does not cover an execution that the state machine no longer counts as running. It keeps
 * its cache, even if its results are deleted meanwhile. That happens to a workflow that is deleted by force,
 * which stops at its first step without a result, and on a frozen runner that has lost its shard's lock.
 *
 * The first lookup makes the query. If that fails, so does the lookup, and Effect retries it. Until the
 * cluster runs version 3 of `ClusterMachine`, which adds the query, each cache stays empty.
 */
import type { PersistenceError } from "effect/cluster/ClusterError"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Semaphore from "effect/Semaphore"
import { WorkflowEngine, WorkflowInstance } from "effect/workflow/WorkflowEngine"
import { ClusterMachine } from "../../ClusterMachine.ts"
import type { NewReply } from "../machine/Message.ts"
import { aroundWorkflows } from "../workflows/EngineWrappers.ts"
import type * as SavedSteps from "../workflows/SavedSteps.ts"
import { workflowPrefix } from "../workflows/WorkflowIndex.ts"
import { LocalRunner } from "./LocalRunner.ts"
import { answerIfUnknown } from "./StorageCalls.ts"

/** What the cache knows about a primary key. */
export type Finding =
  | { readonly _tag: "HasResult"; readonly result: NewReply }
  /** It was not among the workflow's steps when the cache was read. It may have been saved since. */
  | { readonly _tag: "NotListed" }
  /** The step had no result yet, or the cache is incomplete, or there is no cache. */
  | { readonly _tag: "Unknown" }

const notListed: Finding = { _tag: "NotListed" }
const unknown: Finding = { _tag: "Unknown" }

/** Looks a primary key up in the current execution's cache. Outside a workflow, every key is `Unknown`. */
export const find = (primaryKey: string): Effect.Effect<Finding, PersistenceError> =>
  CurrentCache.use((cache) => cache?.find(primaryKey) ?? Effect.succeed(unknown))

/** Whether the cache has a result. If not, the state machine may still have one. */
export const hasResult = (primaryKey: string): Effect.Effect<boolean, PersistenceError> =>
  Effect.map(find(primaryKey), ({ _tag }) => _tag === "HasResult")

/** The results of these requests, or `undefined` unless the cache has them all. It makes no query. */
export const findResults = (ids: ReadonlyArray<string>): Effect.Effect<Array<NewReply> | undefined> =>
  CurrentCache.useSync((cache) => {
    const results = ids.flatMap((id) => cache?.resultOf(id) ?? [])
    return results.length === ids.length ? results : undefined
  })

/** Wraps the workflow engine, to give each execution a cache. */
export const layer: Layer.Layer<WorkflowEngine, never, WorkflowEngine | ClusterMachine | LocalRunner> =
  Layer.effect(
    WorkflowEngine,
    Effect.gen(function* () {
      const inner = yield* WorkflowEngine
      const cluster = yield* ClusterMachine
      const { shutdown } = yield* LocalRunner

      const withCache = <A, E, R>(body: Effect.Effect<A, E, R>) =>
        WorkflowInstance.use(({ executionId, workflow }) => {
          const entity = { entityType: workflowPrefix + workflow._tag, entityId: executionId }
          const cache = new StepCache(shutdown.call(answerIfUnknown(cluster.SavedSteps(entity), noAnswer)))
          return Effect.ensuring(Effect.provideService(body, CurrentCache, cache), cache.drop)
        })
      return WorkflowEngine.of({ ...inner, register: aroundWorkflows(inner, withCache) })
    })
  )

const CurrentCache = Context.Reference<StepCache | undefined>("@effect-raft/workflows/StepCache", {
  defaultValue: () => undefined
})

class StepCache {
  private readonly query: Effect.Effect<SavedSteps.Answer, PersistenceError>
  /** Lets the concurrent branches of a workflow share one query. */
  private readonly queryLock = Semaphore.makeUnsafe(1)
  /** `undefined` until the query is answered, or the cache is dropped. */
  private contents: Contents | undefined

  constructor(query: Effect.Effect<SavedSteps.Answer, PersistenceError>) {
    this.query = query
  }

  find(primaryKey: string): Effect.Effect<Finding, PersistenceError> {
    if (this.contents !== undefined) return Effect.succeed(findIn(this.contents, primaryKey))
    const load = this.queryLock.withPermit(Effect.suspend(() => this.loadIfMissing()))
    return Effect.map(load, (contents) => findIn(contents, primaryKey))
  }

  resultOf(requestId: string): NewReply | undefined {
    return this.contents?.byRequestId.get(requestId)
  }

  /**
   * Finalizers and forked fibers keep the execution's context after its function has exited. They must not
   * keep its results in memory, or see them after a retry.
   */
  readonly drop = Effect.sync(() => {
    this.contents = noContents
  })

  /** Otherwise the waiting branches would continue one in each turn of the event loop. */
  private readonly admitAllWaiters = Effect.suspend(() => this.queryLock.resize(Infinity))

  private loadIfMissing(): Effect.Effect<Contents, PersistenceError> {
    if (this.contents !== undefined) return Effect.succeed(this.contents)
    return Effect.map(this.query, (answer) => {
      // If the cache was dropped during the query, it stays empty.
      this.contents ??= toContents(answer)
      return this.contents
    }).pipe(Effect.tap(this.admitAllWaiters))
  }
}

interface Contents {
  readonly byPrimaryKey: ReadonlyMap<string, NewReply | null>
  readonly byRequestId: ReadonlyMap<string, NewReply>
  readonly isComplete: boolean
}

const toContents = ({ isComplete, steps }: SavedSteps.Answer): Contents => {
  const results = steps.flatMap(({ result }) => result ?? [])
  return {
    byPrimaryKey: new Map(steps.map(({ primaryKey, result }) => [primaryKey, result])),
    byRequestId: new Map(results.map((result) => [result.requestId, result])),
    isComplete
  }
}

const findIn = ({ byPrimaryKey, isComplete }: Contents, primaryKey: string): Finding => {
  if (isComplete && !byPrimaryKey.has(primaryKey)) return notListed
  const result = byPrimaryKey.get(primaryKey) ?? null
  return result === null ? unknown : { _tag: "HasResult", result }
}

const noAnswer: SavedSteps.Answer = { steps: [], isComplete: false }
const noContents = toContents(noAnswer)
