/**
 * Tests `NodeRaft.layerConfig`, which takes the options of a node as an Effect `Config`.
 *
 * The nodes run in this process, with real files and ports. Their environment variables come from a
 * `ConfigProvider`, so `process.env` stays as it is.
 */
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

/** The options that every node needs, each from an environment variable. */
const requiredOptions = {
  nodeId: Config.String("NODE_ID"),
  members: Config.Record(Schema.String, Schema.String, "MEMBERS"),
  directory: Config.String("DATA")
}

/** Builds the layer as if these were the only environment variables. */
const buildWithEnv = <A, E>(env: Record<string, string>, layer: Layer.Layer<A, E>) =>
  Layer.build(Layer.provide(layer, ConfigProvider.layer(ConfigProvider.fromEnv({ env }))))

/** Valid values for the variables of `requiredOptions`, which describe a cluster of one node. */
const requiredEnv = Effect.gen(function* () {
  return { NODE_ID: "n1", MEMBERS: `n1=${(yield* addresses).n1}`, DATA: yield* temporaryDirectory }
})

it.live("a node takes nested options from a Config too, and with http it provides its server", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(
      Total,
      Config.all({
        ...requiredOptions,
        http: Config.succeed("127.0.0.1:0"),
        config: Config.all({
          electionTimeout: Config.succeed(7000),
          requestTimeout: Config.Duration("TIMEOUT")
        })
      })
    )
    const context = yield* buildWithEnv({ ...(yield* requiredEnv), TIMEOUT: "1 minute" }, layer)
    const { config, nodeId } = Context.get(context, RaftNode)
    assert.deepStrictEqual(
      [nodeId, Duration.toSeconds(config.electionTimeout), Duration.toSeconds(config.requestTimeout)],
      ["n1", 7, 60]
    )
    assert.isAbove(Context.get(context, Server).port, 0)
    expectTypeOf<Extract<Layer.Success<typeof layer>, NodeHttp>>().toEqualTypeOf<NodeHttp>()
  })
)

it.live("a node starts with only the required options, and without http its layer's type has no server", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(Total, Config.all(requiredOptions))
    expectTypeOf<Extract<Layer.Success<typeof layer>, NodeHttp>>().toBeNever()
    const context = yield* buildWithEnv(yield* requiredEnv, layer)
    assert.strictEqual(Context.get(context, RaftNode).nodeId, "n1")
  })
)

it.live(
  "if RAFT_OPTIONS turns a default http off, the Server service still exists, but does not listen",
  () =>
    Effect.gen(function* () {
      const members = { n1: (yield* addresses).n1 }
      const http = (yield* addresses).n1
      // These are the application's defaults, which the JSON in RAFT_OPTIONS overrides.
      const options = NodeRaft.optionsFromEnv({
        nodeId: "n1",
        members,
        directory: yield* temporaryDirectory,
        http
      })
      const context = yield* buildWithEnv(
        { RAFT_OPTIONS: '{"http":false}' },
        NodeRaft.layerConfig(Total, options)
      )

      // The application's layers that add routes need the service. Its port is 0 if it isn't listening.
      assert.strictEqual(Context.get(context, Server).port, 0)
      const { cause } = yield* Effect.flip(Effect.tryPromise(() => fetch(`http://${http}/livez`)))
      assert.nestedPropertyVal(cause, "cause.code", "ECONNREFUSED")
    })
)

it.effect("launch reports a missing variable without a stack trace", () =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(
      Total,
      Config.all({ ...requiredOptions, nodeId: Config.String("MISSING") })
    )
    const error = yield* Effect.flip(NodeRaft.launch(layer))
    const report = Cause.pretty(Cause.fail(error))
    assert.include(report, "MISSING")
    // A stack trace would have locations such as "Launch.ts:12".
    assert.notMatch(report, /\.[jt]s:\d/)
  })
)

it.effect.each([
  ["a missing variable", { nodeId: Config.String("MISSING") }, "ConfigError", /MISSING/],
  ["a misspelled option", { htpp: Config.succeed("") }, "InvalidOptions", /^htpp: unknown option/]
] as const)("%s fails the layer with an error that names it", ([, options, tag, message]) =>
  Effect.gen(function* () {
    const layer = NodeRaft.layerConfig(Total, Config.all({ ...requiredOptions, ...options }))
    const error = yield* Effect.flip(buildWithEnv(yield* requiredEnv, layer))
    assert.strictEqual(error._tag, tag)
    assert.match(error.message, message)
  })
)
