/** Workflows in the storage of a node that has no runner. */
import type { ClusterMachine } from "@effect-raft/cluster/ClusterMachine"
import * as Effect from "effect/Effect"

const run = (id: string) => ({
  request: {
    ...{ id, shard: "default:1", entityType: "Workflow/Order", entityId: `order${id}`, tag: "run" },
    ...{ primaryKey: `Workflow/Order/order${id}/run/`, deliverAtMillis: null, parent: null },
    body: '{"payload":{"item":"tea"},"headers":{}}'
  },
  maxBytes: 1e9,
  keepFinishedMillis: 1e9
})
const body = '{"_tag":"Failure","cause":[{"_tag":"Die","defect":{"name":"Error","message":"no tea"}}]}'

/** `order1001` has failed, and `order1002` runs. */
export const save = Effect.fnUntraced(function* (cluster: ClusterMachine["Service"]) {
  for (const id of ["1001", "1002"]) yield* cluster.SaveRequest(run(id))
  const replies = [{ requestId: "1001", id: "2001", sequence: null, body, isSuspended: false }]
  yield* cluster.SaveReplies({ replies, runner: null })
})
