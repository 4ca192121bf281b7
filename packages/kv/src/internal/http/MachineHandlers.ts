/** The handlers of the binary routes. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Stream from "effect/Stream"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Kv } from "../../Kv.ts"
import * as KvError from "../../KvError.ts"
import { maxOverheadBytes } from "../machine/KvCommand.ts"
import { KvMachine, type KvView } from "../../KvMachine.ts"
import * as Failures from "./Failures.ts"
import * as Frames from "./Frames.ts"
import { KvApi } from "./KvApi.ts"
import * as MachineApi from "./MachineApi.ts"
import * as Metrics from "./Metrics.ts"
import * as RequestBody from "./RequestBody.ts"
import * as WatchResponse from "./WatchResponse.ts"

/** What a codec returns for bytes from the network. */
const decoded = <A>(decode: () => A) =>
  Result.try({ try: decode, catch: (error) => Failures.badRequest("body", (error as Error).message) })

const handlers = ({ stopping }: WatchResponse.Options) =>
  HttpApiBuilder.group(
    KvApi,
    "machine",
    Effect.fnUntraced(function* (handlers) {
      const raft = yield* KvMachine.Raft
      const { maxValueBytes } = yield* Kv
      const { ask, command: codec, reply: replyCodec } = KvMachine.machine
      return handlers
        .handleRaw(
          "propose",
          Effect.fnUntraced(
            function* ({ request }) {
              const bytes = yield* RequestBody.read(request, maxValueBytes + maxOverheadBytes)
              const command = yield* Effect.fromResult(decoded(() => codec.decode(bytes)))
              const reply = yield* Effect.mapError(raft.propose(command), (error) =>
                Failures.ofWrite(KvError.fromWrite(error, command))
              )
              return replyCodec.encode(reply)
            },
            Metrics.track(raft.nodeId, "command")
          )
        )
        .handle("ask", ({ payload, query }) =>
          raft
            .read((view: KvView) => decoded(() => ask!(view, payload)), query)
            .pipe(
              Effect.mapError((error) => Failures.ofRead(KvError.fromRead(error))),
              Effect.flatMap(Effect.fromResult)
            )
        )
        .handle("subscribe", ({ payload }) => {
          const items = Stream.map(raft.subscribe(payload), Frames.item)
          return Effect.succeed(
            WatchResponse.of(WatchResponse.bodyOf(items, Frames, stopping), MachineApi.contentType)
          )
        })
    })
  )

/** The handlers, ready for `HttpApiBuilder.layer`. */
export const layer = (options: WatchResponse.Options) =>
  Layer.provide(handlers(options), Failures.layerBadRequests)
