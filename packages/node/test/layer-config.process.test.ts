/** `NodeRaft.layerConfig` reads the options of a node from `Config`. */
import { RaftNode } from "@effect-raft/core/RaftNode"
import { type NodeHttp, Server } from "@effect-raft/node/NodeHttp"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import { assert, expectTypeOf, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Config from "effect/Config"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { addresses, temporaryDirectory } from "../../../tests/support/Command.ts"
import { Total } from "./support/Total.ts"

const place = {
  nodeId: Config.String("NODE_ID"),
  members: Config.Record(Schema.String, Schema.String, "MEMBERS"),
  directory: Config.String("DATA")
}

const buildWith = <A, E>(env: Record<string, string>, layer: Layer.Layer<A, E>) =>
  Layer.build(Layer.provide(layer, ConfigProvider.layer(ConfigProvider.fromEnv({ env }))))

const environment = Effect.gen(function* () {
  return { NODE_ID: "n1", MEMBERS: `n1=${(yield* addresses).n1}`, DATA: yield* temporaryDirectory }
})

it.live("a node starts with a Config for each option, also for nested ones, and provides its server", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(
      Total,
      Config.all({
        ...place,
        http: Config.succeed("127.0.0.1:0"),
        config: Config.all({
          electionTimeout: Config.succeed(7000),
          requestTimeout: Config.Duration("TIMEOUT")
        })
      })
    )
    const context = yield* buildWith({ ...(yield* environment), TIMEOUT: "1 minute" }, layer)
    const { config, nodeId } = Context.get(context, RaftNode)
    assert.deepStrictEqual(
      [nodeId, Duration.toSeconds(config.electionTimeout), Duration.toSeconds(config.requestTimeout)],
      ["n1", 7, 60]
    )
    expectTypeOf<Extract<Layer.Success<typeof layer>, NodeHttp>>().toEqualTypeOf<NodeHttp>()
  })
)

it.live("a node starts with one Config of all options, and without http its type has no server", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(Total, Config.all(place))
    expectTypeOf<Extract<Layer.Success<typeof layer>, NodeHttp>>().toBeNever()
    assert.strictEqual(Context.get(yield* buildWith(yield* environment, layer), RaftNode).nodeId, "n1")
  })
)

it.live("RAFT_OPTIONS turns a default http off, and the layers that add routes still get their server", () =>
  Effect.gen(function* () {
    const [members, http] = [{ n1: (yield* addresses).n1 }, (yield* addresses).n1]
    const options = NodeRaft.optionsFromEnv({
      nodeId: "n1",
      members,
      directory: yield* temporaryDirectory,
      http
    })
    const context = yield* buildWith({ RAFT_OPTIONS: '{"http":false}' }, NodeRaft.layerConfig(Total, options))
    assert.strictEqual(Context.get(context, Server).port, 0)
    const { cause } = yield* Effect.flip(Effect.tryPromise(() => fetch(`http://${http}/livez`)))
    assert.nestedPropertyVal(cause, "cause.code", "ECONNREFUSED")
  })
)

it.effect("launch reports a missing variable without a stack", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(Total, Config.all({ ...place, nodeId: Config.String("MISSING") }))
    const error = yield* Effect.flip(NodeRaft.launch(layer))
    assert.notMatch(Cause.pretty(Cause.fail(error)), /\.[jt]s:\d/)
  })
)

it.effect.each([
  ["a missing variable", { nodeId: Config.String("MISSING") }, "ConfigError", /MISSING/],
  ["a misspelled option", { htpp: Config.succeed("") }, "InvalidOptions", /^htpp: unknown option/]
] as const)("%s fails the layer with an error that names it", ([, options, tag, message]) =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(Total, Config.all({ ...place, ...options }))
    const error = yield* Effect.flip(buildWith(yield* environment, layer))
    assert.strictEqual(error._tag, tag)
    assert.match(error.message, message)
  })
)
