/** Turns a flag on or off from another process: `node toggle.ts dark-mode 127.0.0.1:7011 127.0.0.1:7012`. */
import { Effect } from "effect"
import { NodeRaft } from "@effect-raft/node"
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import { Flags } from "./Flags.ts"

const [key = "dark-mode", ...endpoints] = process.argv.slice(2)

const toggle = Effect.gen(function* () {
  const flags = yield* Flags
  const all = yield* flags.state()
  const { revision, value } = all[key] ?? { revision: 0, value: false }
  yield* flags.Set({ key, value: value !== true, ifRevision: revision })
}).pipe(Effect.retry({ while: (error) => error._tag === "Conflict" }))

NodeRuntime.runMain(Effect.provide(toggle, NodeRaft.layerClient(Flags, { endpoints })))
