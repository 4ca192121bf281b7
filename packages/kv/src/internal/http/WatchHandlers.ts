/** The handler of `GET /watch`. */
import * as Caller from "@effect-raft/core/Caller"
import { short } from "@effect-raft/core/Identity"
import * as NodeHttp from "@effect-raft/node/NodeHttp"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import { Auth } from "../../Auth.ts"
import { KvMachine } from "../../KvMachine.ts"
import * as KeyRange from "../store/KeyRange.ts"
import * as WatchCodec from "../watch/WatchCodec.ts"
import { KvApi } from "./KvApi.ts"
import * as Parameters from "./Parameters.ts"
import * as WatchEvents from "./WatchEvents.ts"
import * as WatchResponse from "./WatchResponse.ts"

export const layer = HttpApiBuilder.group(
  KvApi,
  "watches",
  Effect.fnUntraced(function* (handlers) {
    const server = yield* NodeHttp.Server
    const auth = yield* Auth
    const machine = yield* KvMachine
    const node = yield* KvMachine.Node
    return handlers.handle("watch", ({ headers, query: { after, key, values = "base64", ...range } }) => {
      const keys = key === undefined ? Parameters.rangeOf(range) : Parameters.keyOf(key, range)
      const last = headers["last-event-id"] ?? after
      // A browser does not connect again after an error status, so the reads are part of the stream.
      const events = Effect.gen(function* () {
        const current = yield* machine.Revision()
        const { clusterId } = yield* node.status
        const cluster = clusterId === null ? "" : short(clusterId)
        const [revision = current, ofCluster = cluster] =
          last === undefined ? [] : Parameters.positionOf(last)
        const isForeign = ofCluster !== cluster || revision > current
        const write = WatchEvents.writer(values, cluster)
        const request: WatchCodec.WatchRequest = {
          range: KeyRange.from(keys),
          after: isForeign ? current : revision,
          entries: isForeign ? "First" : "IfCompacted",
          previous: false
        }
        return machine
          .Watch(() => request)
          .pipe(
            Stream.map(WatchCodec.decoder()),
            Stream.filter((item) => item !== undefined),
            Stream.map(write),
            Stream.takeWhile((text) => text !== undefined),
            // A client keeps a foreign id until it has all of the reset.
            Stream.prepend([WatchEvents.retry + (isForeign ? "" : WatchEvents.position(revision, cluster))])
          )
      })
      const body = WatchResponse.bodyOf(Stream.unwrap(events), {
        alive: WatchEvents.comment(""),
        aliveMillis: WatchEvents.aliveMillis,
        end: WatchEvents.comment
      })
      // Only a refusal gets an error status. The stream checks again, before each event.
      return Caller.Current.use((caller = Caller.anonymous) => auth.requireRead(caller, keys)).pipe(
        Effect.catch(({ reason }) =>
          reason._tag === "AccessDenied" ? Effect.fail(NodeHttp.denialOf(reason)) : Effect.void
        ),
        Effect.map(() => server.stream(Stream.encodeText(body), "text/event-stream"))
      )
    })
  })
)
