/** A process like that of the template. `OPTIONS` are those of its node, and its argument names a variant. */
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
const unreachable = new ConfigProvider.SourceError({ message: "the vault does not answer" })
const diverged = fromReason(new StateDiverged({ machine: "Total", index: LogIndex.zero, others: [] }))

const variants: Record<string, Layer.Layer<never, unknown>> = {
  warning: Layer.effectDiscard(Effect.logWarning("first\nsecond")),
  ownLogger: Logger.layer([Logger.withConsoleError(Logger.formatJson)]),
  missingSetting: Layer.effectDiscard(Config.String("NOT_SET")),
  unreachableSettings: Layer.effectDiscard(Effect.fail(new Config.ConfigError(unreachable))),
  diverged: Layer.effectDiscard(Effect.fail(diverged)),
  // 192.0.2.1 is reserved for documentation, so no machine has it.
  webAddress: WebServer.layer({ host: "192.0.2.1", port: 0 })
}
const variant = process.argv[2]!
const source = Layer.effect(Autopilot.MemberSource, Effect.fail("the registry does not answer"))
const node = NodeRaft.layer(Total, { ...options, autopilot: variant === "memberSource" && { source } })

NodeRaft.launch(Layer.provide(node, variants[variant] ?? Layer.empty)).pipe(
  NodeLog.provide,
  NodeRuntime.runMain
)
