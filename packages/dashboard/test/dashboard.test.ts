/** The routes of a node's dashboard on a server without those of the key-value store. */
import * as RaftTest from "@effect-raft/testing/RaftTest"
import * as Routes from "@effect-raft/kv/internal/http/Routes"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeServices from "@effect/platform-node/NodeServices"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Dashboard from "../src/Dashboard.ts"

it.effect(
  "without the routes that check requests, the dashboard obeys no request and says what is missing",
  () =>
    Effect.gen(function* () {
      const cluster = yield* RaftTest.make(KvMachine, { size: 1, seed: "1" })
      const raft = cluster.node(yield* cluster.awaitLeader())
      const dashboard = Dashboard.layer({
        url: null,
        client: Effect.die(new Error("No other node is asked")),
        stopping: Effect.never
      })
      const handle = yield* HttpRouter.toHttpEffect(
        Layer.provide(dashboard, [
          Layer.succeed(KvMachine.Node, raft),
          NodeHttpServer.layerHttpServices,
          NodeServices.layer
        ])
      )
      // A page of another site can send this without asking.
      const request = new Request("http://127.0.0.1/leader/leadership", {
        method: "POST",
        headers: { origin: "http://evil.example", "content-type": "text/plain" },
        body: "{}"
      })
      const response = yield* Effect.provideService(
        handle,
        HttpServerRequest.HttpServerRequest,
        HttpServerRequest.fromWeb(request)
      )
      const body = yield* Effect.promise(() => HttpServerResponse.toWeb(response).text())
      assert.include(body, "The dashboard needs KvServer.routes on the same server")
    })
)

it.effect("if the first request cannot load the dashboard, the next one tries again", () =>
  Effect.gen(function* () {
    const cluster = yield* RaftTest.make(KvMachine, { size: 1, seed: "1" })
    const raft = cluster.node(yield* cluster.awaitLeader())
    let attempts = 0
    const client = Effect.suspend(() =>
      (attempts += 1) === 1
        ? Effect.die(new Error("too many open files"))
        : Effect.succeed(FetchHttpClient.layer)
    )
    const handle = yield* HttpRouter.toHttpEffect(
      Layer.provide(Dashboard.layer({ url: null, client, stopping: Effect.never }), [
        Layer.succeed(KvMachine.Node, raft),
        NodeHttpServer.layerHttpServices,
        NodeServices.layer
      ])
    )
    const request = new Request("http://127.0.0.1/leader/nothing", { method: "POST", body: "{}" })
    const ask = handle.pipe(
      Effect.provideService(Routes.IsChecked, true),
      Effect.provideService(HttpServerRequest.HttpServerRequest, HttpServerRequest.fromWeb(request))
    )
    assert.isTrue(Exit.hasDies(yield* Effect.exit(ask)))
    assert.strictEqual((yield* ask).status, 404)
  })
)
