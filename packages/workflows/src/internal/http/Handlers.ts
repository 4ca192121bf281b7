/**
 * Implements the endpoints of `Api.ts`. Each handler calls `RaftWorkflows`, and turns its errors into HTTP
 * error responses.
 */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { type ActionError, RaftWorkflows } from "../../RaftWorkflows.ts"
import { NotFound, Refused, WorkflowsApi } from "./Api.ts"

const toReadFailure = (error: Exclude<ActionError, { readonly _tag: "ActionRefused" }>) =>
  error._tag === "WorkflowNotFound" ? NotFound.make({ message: error.message }) : NodeHttp.toFailure(error)

const toActionFailure = (error: ActionError) =>
  error._tag === "ActionRefused" ? Refused.make({ message: error.message }) : toReadFailure(error)

export const layer = HttpApiBuilder.group(WorkflowsApi, "workflows", (handlers) =>
  Effect.map(RaftWorkflows, (workflows) => {
    const { counts, runners, usage } = workflows
    return handlers.handleAll({
      list: ({ query: { newerThanMillis: newerThan, olderThanMillis: olderThan, ...rest } }) =>
        workflows.list({ ...rest, newerThan, olderThan }).pipe(
          // The endpoint's Schema has already validated the query, so invalid options would be a bug.
          Effect.catchTag("InvalidOptions", Effect.die),
          Effect.mapError(NodeHttp.toFailure)
        ),
      overview: () =>
        Effect.mapError(Effect.all({ counts, runners, usage }, { concurrency: 3 }), NodeHttp.toFailure),
      show: ({ params }) => Effect.mapError(workflows.show(params.id), toReadFailure),
      retry: ({ params, payload }) => Effect.mapError(workflows.retry(params.id, payload), toActionFailure),
      interrupt: ({ params }) => Effect.mapError(workflows.interrupt(params.id), toActionFailure),
      delete: ({ params, payload }) => Effect.mapError(workflows.delete(params.id, payload), toActionFailure)
    })
  })
)
