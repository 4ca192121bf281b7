/** Each command and query of the state machine behind Effect's cluster and persistence. */
import type * as StateMachine from "@effect-raft/core/StateMachine"
import type { ClusterMachine } from "@effect-raft/workflows/ClusterMachine"

const first = "10.0.0.1:7301"
const second = "10.0.0.2:7301"
const ttlMillis = 1_000_000

const entity = { shard: "default:1", entityType: "Order", entityId: "7" }
const sent = {
  ...entity,
  tag: "Pay",
  primaryKey: null,
  deliverAtMillis: null,
  body: '{"payload":{"amount":5},"headers":{}}',
  parent: null
}
const limits = { maxBytes: 1_000_000_000, keepFinishedMillis: 1_000_000_000 }
const final = { sequence: null, body: '{"_tag":"Success","value":5}', isSuspended: false }

/** The run of a workflow, whose execution id is also the id of the request. */
const run = (id: string) => ({
  _tag: "SaveRequest" as const,
  request: {
    ...sent,
    id,
    entityType: "Workflow/Trip",
    entityId: id,
    tag: "run",
    primaryKey: `Workflow/Trip/${id}/run/`
  },
  ...limits
})
const failure = { ...final, body: '{"_tag":"Failure","cause":[{"_tag":"Die","defect":"no seat"}]}' }

export const commands: ReadonlyArray<StateMachine.CommandOf<typeof ClusterMachine>> = [
  { _tag: "RegisterRunner", address: first, runner: '{"weight":1}', isHealthy: true, ttlMillis },
  {
    _tag: "RegisterRunner",
    ...{ address: second, runner: '{"weight":1}', isHealthy: true, ttlMillis },
    ...{ node: "n2", previous: [`${second}/crashed`] }
  },
  { _tag: "SetRunnerHealth", address: second, isHealthy: false },
  { _tag: "AcquireShards", address: first, shards: ["default:1", "default:2", "default:3"], ttlMillis },
  { _tag: "AcquireShards", address: second, shards: ["default:3", "default:4"], ttlMillis },
  { _tag: "RefreshRunner", address: first, shards: ["default:1", "default:2"] },
  { _tag: "ReleaseShard", address: first, shard: "default:2" },
  { _tag: "ReleaseAllShards", address: second },
  { _tag: "UnregisterRunner", address: second },
  { _tag: "SaveRequest", request: { ...sent, id: "101", primaryKey: "Order/7/1" }, ...limits },
  { _tag: "SaveRequest", request: { ...sent, id: "102", deliverAtMillis: 5_000_000 }, ...limits },
  { _tag: "SaveRequest", request: { ...sent, id: "103", caller: "Workflow/Order/7/run/" }, ...limits },
  { _tag: "SaveRequest", request: { ...sent, id: "104", entityId: "8" }, ...limits },
  { _tag: "SaveRequest", request: { ...sent, id: "105", primaryKey: "Order/7/1" }, ...limits },
  { _tag: "SaveSignal", signal: { ...entity, id: "201", requestId: "102", replyId: null } },
  {
    _tag: "SaveReplies",
    replies: [{ requestId: "101", id: "301", sequence: 0, body: "[1]", isSuspended: false }],
    runner: first
  },
  {
    _tag: "SaveReplies",
    replies: [
      { requestId: "101", id: "302", ...final },
      { requestId: "103", id: "303", ...final }
    ],
    runner: first
  },
  { _tag: "ResetRequest", id: "103", expectedReplyId: "303" },
  { _tag: "DeleteEntity", entityType: "Order", entityId: "8" },
  { _tag: "DeleteFinished", entityType: "Order", beforeMillis: 1, limit: 10 },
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
  ...["401", "402", "403"].map(run),
  {
    _tag: "SaveReplies",
    replies: ["401", "402"].map((requestId) => ({ requestId, id: `1${requestId}`, ...failure })),
    runner: first
  },
  { _tag: "RetryWorkflow", id: "401", fromStart: false },
  { _tag: "InterruptWorkflow", id: "401" },
  { _tag: "DeleteWorkflow", id: "403", force: true }
]

export const queries = [
  { _tag: "Runners" },
  { _tag: "ProcessesOf", node: "n2", address: second },
  { _tag: "RequestWithKey", primaryKey: "Order/7/1" },
  { _tag: "RepliesTo", ids: ["101", "103"], all: true },
  { _tag: "RequestsOfEntity", entityType: "Order", entityId: "7", tag: "Pay" },
  {
    _tag: "Unprocessed",
    runner: first,
    shards: ["default:1"],
    entities: null,
    nowMillis: 10_000_000,
    known: [7, 3, 12],
    limit: 10,
    maxDelayed: 5
  },
  { _tag: "UnprocessedWithIds", ids: ["102", "103"], nowMillis: 10_000_000 },
  { _tag: "LastPosition", runner: first },
  { _tag: "NextDelivery", runner: first, afterMillis: 0 },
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
  { _tag: "MessageUsage", nowMillis: 100_000 }
]
