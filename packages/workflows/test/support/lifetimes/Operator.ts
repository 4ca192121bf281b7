/** The operator of the model test, who lists the workflows, and retries, interrupts or deletes them. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { ClusterMachine } from "../../../src/ClusterMachine.ts"
import * as RaftWorkflows from "../../../src/RaftWorkflows.ts"
import { executionIdOf } from "./Application.ts"
import { type Listed, type Listing, type Operation, Start } from "./History.ts"
import type { Nodes } from "./Nodes.ts"
import { keepFinishedMillis } from "./Scenario.ts"
import type { World } from "./World.ts"

/** How often the workflows are listed during a wait. No run can start and expire between two listings. */
export const listEveryMillis = 15_000

/** The entity to which a sweep sends its request. Its shard has no runner. */
export const sweepAddress = { shard: "sweep:1", entityType: "Sweep", entityId: "1", tag: "sweep" }

const decodeStart = Schema.decodeSync(Schema.fromJsonString(Start))

export type Operator = Effect.Success<ReturnType<typeof make>>

export const make = Effect.fnUntraced(function* (world: World, { cluster }: Nodes) {
  const machine = cluster.client(ClusterMachine)
  const workflows = yield* Effect.provide(
    RaftWorkflows.RaftWorkflows,
    Layer.provide(RaftWorkflows.layer, Layer.succeed(ClusterMachine, machine))
  )

  let latestListing: Listing = []
  /** For each run, when it was last known not to have expired, however long it had been quiet. */
  const aliveMillis = new Map<string, number>()
  const deletedKeys: Array<string> = []
  /** The payload of each run, by its execution id and the time of its start. */
  const starts = new Map<string, Start>()

  const toListed = Effect.fnUntraced(function* (summary: RaftWorkflows.Summary) {
    const { endedMillis, error, id, startedMillis } = summary
    if (!starts.has(`${id} ${startedMillis}`)) {
      const details = yield* workflows.show(id)
      starts.set(`${id} ${details.startedMillis}`, decodeStart(details.payload))
    }
    const start = starts.get(`${id} ${startedMillis}`)
    if (start === undefined) return yield* new RaftWorkflows.WorkflowNotFound({ id })
    const isParked = summary.state === "failed" && !world.failedRuns.has(start.run)
    // Each typed error is a result, which has a "#".
    const hasDefect = !isParked && error !== null && !error.includes("#")
    const state = isParked ? "parked" : summary.state
    return { ...start, state, startedMillis, endedMillis, hasDefect } satisfies Listed
  })

  /** Lists the workflows. It begins again if one of them expires before its payload has been read. */
  const list: Effect.Effect<Listing, unknown> = workflows.list().pipe(
    Effect.flatMap((page) => Effect.forEach(page.workflows, toListed)),
    Effect.retry({ while: ({ _tag }) => _tag === "WorkflowNotFound" })
  )

  /** Lists the workflows, and records that in the history. */
  const look = world.recordCall(
    Effect.gen(function* () {
      latestListing = yield* list
      const untilMillis = yield* Clock.currentTimeMillis
      for (const { endedMillis, run } of latestListing) aliveMillis.set(run, endedMillis ?? untilMillis)
      return { _tag: "Listed", listing: latestListing, untilMillis } as const
    })
  )

  /**
   * Each saved request checks two others for expiry, even if it is a duplicate. This one stands for the other
   * traffic of an application.
   */
  const sweep = machine.SaveRequest({
    request: {
      ...sweepAddress,
      id: "1",
      primaryKey: "sweep",
      deliverAtMillis: null,
      body: "{}",
      parent: null
    },
    maxBytes: 2 ** 28,
    keepFinishedMillis
  })

  const wait = Effect.fnUntraced(function* (millis: number, sweeps: boolean) {
    for (let left = millis; left > 0; left -= listEveryMillis) {
      yield* cluster.advance(Math.min(left, listEveryMillis))
      if (sweeps) yield* Effect.replicateEffect(sweep, 2)
      yield* look
    }
  })

  const operations: Record<Operation, (id: string) => Effect.Effect<void, RaftWorkflows.ActionError>> = {
    retry: (id) => workflows.retry(id),
    "retry with force": (id) => workflows.retry(id, { force: true }),
    "retry from the start": (id) => workflows.retry(id, { fromStart: true }),
    "retry from the start with force": (id) => workflows.retry(id, { fromStart: true, force: true }),
    interrupt: (id) => workflows.interrupt(id),
    delete: (id) => workflows.delete(id),
    "delete with force": (id) => workflows.delete(id, { force: true })
  }

  /** The workflow with this key in the latest listing. */
  const find = (key: string): Listed | undefined => latestListing.find((listed) => listed.key === key)

  /** Does nothing if the workflow is not in the latest listing. */
  const operate = Effect.fnUntraced(function* (key: string, operation: Operation) {
    const run = find(key)?.run
    if (run === undefined) return
    const call = Effect.gen(function* () {
      const refusal = yield* operations[operation](yield* executionIdOf(key)).pipe(
        Effect.as(null),
        Effect.catchTag(["ActionRefused", "WorkflowNotFound"], ({ message }) => Effect.succeed(message))
      )
      const untilMillis = yield* Clock.currentTimeMillis
      if (refusal === null && operation.startsWith("delete")) deletedKeys.push(key)
      return { _tag: "Operated", run, operation, refusal, untilMillis, listing: yield* list } as const
    })
    yield* world.recordCall(call)
  })

  /** The node whose runner holds the workflow's shard; `undefined` if none does, or the workflow is gone. */
  const findNodeOf = (key: string) =>
    executionIdOf(key).pipe(
      Effect.flatMap(workflows.show),
      Effect.map(({ runner }) => runner?.split(":")[0]),
      Effect.catchTag("WorkflowNotFound", () => Effect.undefined)
    )

  return { aliveMillis, deletedKeys, find, findNodeOf, listing: () => latestListing, look, operate, wait }
})
