/**
 * Samples of each command and query of `ClusterMachine`, the state machine behind Effect's cluster, workflows
 * and persisted queues. `Machines.ts` applies the commands in this order, one per second of the log's time,
 * then asks the queries, and records all bytes for later releases.
 *
 * Clients send requests to _entities_, which are grouped into _shards_. A _runner_ is a process that runs the
 * entities of the shards whose locks it holds. The samples number requests from 101, signals from 201,
 * replies from 301, workflows from 401, and their replies from 1401.
 */
import type * as StateMachine from "@effect-raft/core/StateMachine"
import type { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"

const firstRunner = "10.0.0.1:7301"
const secondRunner = "10.0.0.2:7301"

/** Far longer than all commands take, so that no runner, lock or claim expires. */
const ttlMillis = 1_000_000

const entity = { shard: "default:1", entityType: "Order", entityId: "7" }

/** A request to `entity`, apart from its id. */
const payRequest = {
  ...entity,
  tag: "Pay",
  primaryKey: null,
  deliverAtMillis: null,
  body: '{"payload":{"amount":5},"headers":{}}',
  parent: null
}

/** So high that no message is refused, and no finished one is dropped. */
const limits = { maxBytes: 1_000_000_000, keepFinishedMillis: 1_000_000_000 }

/** A final reply, apart from its ids. Only the chunks of a streamed reply have a `sequence`. */
const successReply = { sequence: null, body: '{"_tag":"Success","value":5}', isSuspended: false }
const failureReply = {
  ...successReply,
  body: '{"_tag":"Failure","cause":[{"_tag":"Die","defect":"no seat"}]}'
}
const completedReply = {
  ...successReply,
  body: '{"_tag":"Success","value":{"_tag":"Complete","exit":{"_tag":"Success","value":5}}}'
}

/** Saves the request that runs the workflow `Trip`. The execution and the request have the same id. */
const startWorkflow = (id: string) => ({
  _tag: "SaveRequest" as const,
  request: {
    ...payRequest,
    id,
    entityType: "Workflow/Trip",
    entityId: id,
    tag: "run",
    primaryKey: `Workflow/Trip/${id}/run/`
  },
  ...limits
})

export const commands: ReadonlyArray<StateMachine.CommandOf<typeof ClusterMachine>> = [
  // Two runners register, and both ask for shard 3. The first one gets it, and the second one leaves.
  { _tag: "RegisterRunner", address: firstRunner, runner: '{"weight":1}', isHealthy: true, ttlMillis },
  {
    _tag: "RegisterRunner",
    address: secondRunner,
    runner: '{"weight":1}',
    isHealthy: true,
    ttlMillis,
    node: "n2",
    previous: [`${secondRunner}/crashed`]
  },
  { _tag: "SetRunnerHealth", address: secondRunner, isHealthy: false },
  { _tag: "AcquireShards", address: firstRunner, shards: ["default:1", "default:2", "default:3"], ttlMillis },
  { _tag: "AcquireShards", address: secondRunner, shards: ["default:3", "default:4"], ttlMillis },
  { _tag: "RefreshRunner", address: firstRunner, shards: ["default:1", "default:2"] },
  { _tag: "ReleaseShard", address: firstRunner, shard: "default:2" },
  { _tag: "ReleaseAllShards", address: secondRunner },
  { _tag: "UnregisterRunner", address: secondRunner },

  // Requests and replies. 102 is delayed, 104 is for another entity, and 105 is a duplicate of 101.
  { _tag: "SaveRequest", request: { ...payRequest, id: "101", primaryKey: "Order/7/1" }, ...limits },
  { _tag: "SaveRequest", request: { ...payRequest, id: "102", deliverAtMillis: 5_000_000 }, ...limits },
  { _tag: "SaveRequest", request: { ...payRequest, id: "103", caller: "Workflow/Order/7/run/" }, ...limits },
  { _tag: "SaveRequest", request: { ...payRequest, id: "104", entityId: "8" }, ...limits },
  { _tag: "SaveRequest", request: { ...payRequest, id: "105", primaryKey: "Order/7/1" }, ...limits },
  { _tag: "SaveSignal", signal: { ...entity, id: "201", requestId: "102", replyId: null } },
  {
    _tag: "SaveReplies",
    replies: [{ requestId: "101", id: "301", sequence: 0, body: "[1]", isSuspended: false }],
    runner: firstRunner
  },
  {
    _tag: "SaveReplies",
    replies: [
      { requestId: "101", id: "302", ...successReply },
      { requestId: "103", id: "303", ...successReply }
    ],
    runner: firstRunner
  },
  { _tag: "ResetRequest", id: "103", expectedReplyId: "303" },
  { _tag: "DeleteEntity", entityType: "Order", entityId: "8" },
  { _tag: "DeleteFinished", entityType: "Order", beforeMillis: 1, limit: 10 },

  // A queue gets three elements. A consumer claims two, of which one fails and one is completed.
  ...["1", "2", "3"].map((id) => ({
    _tag: "OfferElement" as const,
    queue: "mail",
    id,
    element: '{"to":"ann"}',
    isCustomId: id === "2",
    delayMillis: 0,
    untilExecuted: false,
    ...(id === "1" && { resultKey: "Workflow/Order/7/deferred/mail" })
  })),
  { _tag: "ClaimElements", queue: "mail", consumer: "c1", claim: 1, count: 2, maxAttempts: 3, ttlMillis },
  {
    _tag: "SettleElement",
    queue: "mail",
    id: "1",
    consumer: "c1",
    claim: 1,
    outcome: { _tag: "Failed", detail: "no such address" }
  },
  {
    _tag: "SettleElement",
    queue: "mail",
    id: "2",
    consumer: "c1",
    claim: 1,
    outcome: { _tag: "Completed" }
  },
  { _tag: "RenewConsumers", consumers: ["c1"] },
  { _tag: "CleanUpQueues", completedTtlMillis: ttlMillis, failedTtlMillis: null },

  // Three workflows start, and two of them fail. Then come the commands of operators.
  ...["401", "402", "403"].map(startWorkflow),
  {
    _tag: "SaveReplies",
    replies: ["401", "402"].map((requestId) => ({ requestId, id: `1${requestId}`, ...failureReply })),
    runner: firstRunner
  },
  { _tag: "RetryWorkflow", id: "401", fromStart: false },
  { _tag: "InterruptWorkflow", id: "401" },
  { _tag: "DeleteWorkflow", id: "403", force: true },

  // Three more workflows start, and 404 and 405 complete. Then 406 asks for 404 as its child.
  ...["404", "405", "406"].map(startWorkflow),
  {
    _tag: "SaveReplies",
    replies: ["404", "405"].map((requestId) => ({ requestId, id: `1${requestId}`, ...completedReply })),
    runner: firstRunner
  },
  {
    _tag: "SaveRequest",
    request: { ...startWorkflow("404").request, id: "407", parent: startWorkflow("406").request.primaryKey },
    ...limits
  },
  // Each ended workflow is started again after its retention. Only 405 has expired, because a defect has
  // ended 402, and 406 still needs 404.
  ...["402", "404", "405"].map((id) => ({ ...startWorkflow(id), keepFinishedMillis: 1 })),
  // The tombstone of 403 answers a start, and 402 runs again from its start.
  { _tag: "SaveRequest", request: { ...startWorkflow("403").request, id: "408" }, ...limits },
  { _tag: "RetryWorkflow", id: "402", fromStart: true }
]

/** They are asked of the state after the last command. */
export const queries = [
  { _tag: "Runners" },
  { _tag: "ProcessesOf", node: "n2", address: secondRunner },
  { _tag: "RequestWithKey", primaryKey: "Order/7/1" },
  { _tag: "SavedMillis", primaryKey: "Order/7/1" },
  { _tag: "RepliesTo", ids: ["101", "103"], all: true },
  { _tag: "RequestsOfEntity", entityType: "Order", entityId: "7", tag: "Pay" },
  {
    _tag: "Unprocessed",
    runner: firstRunner,
    shards: ["default:1"],
    entities: null,
    nowMillis: 10_000_000,
    known: [7, 3, 12],
    limit: 10,
    maxDelayed: 5
  },
  { _tag: "UnprocessedWithIds", ids: ["102", "103"], nowMillis: 10_000_000 },
  { _tag: "LastPosition", runner: firstRunner },
  { _tag: "NextDelivery", runner: firstRunner, afterMillis: 0 },
  { _tag: "QueueRevision", queue: "mail" },
  { _tag: "FailedElements", queue: "mail" },
  {
    _tag: "ListWorkflows",
    name: "Trip",
    state: null,
    fromMillis: 0,
    untilMillis: null,
    cursor: null,
    limit: 1
  },
  { _tag: "CountWorkflows" },
  { _tag: "ShowWorkflow", id: "402" },
  { _tag: "ChildrenToRetry", id: "402", nowMillis: 100_000 },
  { _tag: "RunnersWithShards" },
  { _tag: "IsPaused" },
  { _tag: "HasElement", queue: "mail", id: "1" },
  { _tag: "MessageUsage", nowMillis: 100_000 },
  { _tag: "SavedSteps", entityType: "Workflow/Trip", entityId: "401" }
]
