/**
 * A remote client of the key-value store for the CLI. It has the same methods as `Kv.layer` on
 * `KvMachine.layerClient`. But those two modules can also start a node, so importing them loads all of Raft,
 * which a command such as `effect-raft get` would pay for at each start.
 *
 * **Not for applications or adapters.** Anything here may change in any release, even a patch release.
 *
 * @since 0.1.0
 */
import type { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import type { ClientOptions, InvalidOptions } from "@effect-raft/core/RaftConfig"
import { makeRemoteMethods } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { KvMachine } from "./KvMachine.ts"
import { defaultMaxValueBytes } from "./internal/CommandSize.ts"
import * as KvService from "./internal/KvService.ts"
import { define } from "./internal/machine/Definition.ts"
import type { Store } from "./internal/Store.ts"

export { defaultMaxValueBytes }

/** A client holds no state, so it has no change history either. */
const historyBytes = 0

/** Makes a client, whose connections close with the Scope. */
export const makeClient = (
  options: ClientOptions
): Effect.Effect<Store, InvalidOptions, RaftClientTransport | Scope.Scope> =>
  Effect.map(
    makeRemoteMethods((service) => define<KvMachine>(service, historyBytes), options),
    (methods) => KvService.make(methods, defaultMaxValueBytes)
  )
