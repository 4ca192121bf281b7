/** The handlers of the binary routes. */
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { KvMachine } from "../../KvMachine.ts"
import * as Failures from "./Failures.ts"
import { alive, aliveMillis, denied, end, item } from "./Frames.ts"
import { KvApi } from "./KvApi.ts"
import * as MachineApi from "./MachineApi.ts"
import * as Metrics from "./Metrics.ts"
import * as RequestBody from "./RequestBody.ts"
import * as WatchResponse from "./WatchResponse.ts"
import * as Errors from "../Errors.ts"

export const layer = HttpApiBuilder.group(
  KvApi,
  "machine",
  Effect.fnUntraced(function* (handlers) {
    const server = yield* NodeHttp.Server
    const { channel, config, nodeId } = yield* KvMachine.Node
    const trackCommand = Metrics.track(nodeId, "command")
    const trackQuery = Metrics.track(nodeId, "query")
    return handlers
      .handleRaw("propose", ({ request }) =>
        RequestBody.read(request, config.maxCommandBytes).pipe(
          Effect.flatMap((bytes) =>
            Effect.mapError(channel.propose(bytes), (error) => Failures.ofWrite(Errors.ofWrite(error)))
          ),
          trackCommand
        )
      )
      .handle("ask", ({ payload, query }) =>
        channel.query(payload, query).pipe(
          Effect.mapError((error) => Failures.ofRead(Errors.ofRead(error))),
          trackQuery
        )
      )
      .handle("subscribe", ({ payload }) => {
        const items = channel.subscribe({ request: () => payload }).pipe(
          Stream.map(item),
          Stream.catch((error) =>
            error.reason._tag === "AccessDenied" ? Stream.succeed(denied(error.reason)) : Stream.fail(error)
          )
        )
        return Effect.succeed(
          server.stream(WatchResponse.bodyOf(items, { alive, aliveMillis, end }), MachineApi.contentType)
        )
      })
  })
)
