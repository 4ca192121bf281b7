/**
 * A program that runs a node as the application template does, with `NodeRaft.launch` and `NodeLog`.
 * `supervised.process.test.ts` starts it to check its exit code, its log, and how it handles signals.
 *
 * The environment variable `OPTIONS` holds the node's options as JSON. The only argument names a _variant_,
 * which adds a failure or changes the logging. It is a key of `variants`, or `memberSource`. Any other name
 * gives a plain node.
 */
import * as LogIndex from "@effect-raft/core/internal/raft/model/LogIndex"
import { fromReason, StateDiverged } from "@effect-raft/core/RaftError"
import { Autopilot, NodeLog, NodeRaft } from "@effect-raft/node"
import * as WebServer from "@effect-raft/web/WebServer"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Config from "effect/Config"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import { Total } from "./Total.ts"

const options = JSON.parse(process.env["OPTIONS"]!) as NodeRaft.Options
const variant = process.argv[2]!

const unreachable = new ConfigProvider.SourceError({ message: "the vault does not answer" })
const diverged = fromReason(new StateDiverged({ machine: "Total", index: LogIndex.zero, others: [] }))

/** For each variant, a layer that is built before the node and provided to it. */
const variants: Record<string, Layer.Layer<never, unknown>> = {
  // Logs a warning with a line break in it.
  warning: Layer.effectDiscard(Effect.logWarning("first\nsecond")),
  // The application replaces the logger of `NodeLog`.
  ownLogger: Logger.layer([Logger.withConsoleError(Logger.formatJson)]),
  // All others make the start fail, each with another kind of error.
  missingSetting: Layer.effectDiscard(Config.String("NOT_SET")),
  unreachableSettings: Layer.effectDiscard(Effect.fail(new Config.ConfigError(unreachable))),
  diverged: Layer.effectDiscard(Effect.fail(diverged)),
  // 192.0.2.1 is reserved for documentation, so no host can listen on it.
  webAddress: WebServer.layer({ host: "192.0.2.1", port: 0 })
}

// The variant `memberSource` turns on the autopilot, with a member source that cannot be built.
const failingSource = Layer.effect(Autopilot.MemberSource, Effect.fail("the registry does not answer"))
const autopilot = variant === "memberSource" ? { source: failingSource } : false
const node = NodeRaft.layer(Total, { ...options, autopilot })

NodeRaft.launch(Layer.provide(node, variants[variant] ?? Layer.empty)).pipe(
  NodeLog.provide,
  NodeRuntime.runMain
)
