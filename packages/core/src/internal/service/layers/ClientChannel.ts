/**
 * The channel through which a remote client calls a state machine. `layerClient` in `MachineLayers.ts` and
 * `RemoteMethods.ts` make their methods on it.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { ClientOptions, InvalidOptions } from "../../../RaftConfig.ts"
import type { Machine } from "../../machines/definition/Machine.ts"
import type { Channel } from "../../machines/sessions/Channel.ts"
import * as Session from "../../machines/sessions/Session.ts"
import * as OptionSchema from "../../util/OptionSchema.ts"
import * as RemoteChannel from "../client/RemoteChannel.ts"
import type { RaftClientTransport } from "../ports/RaftClientTransport.ts"
import { withForwarding } from "./AuthorizedChannel.ts"

/** Opens a channel to a state machine of a remote cluster, with its own connections and its own session. */
export const connect = Effect.fnUntraced(function* (
  machine: Machine,
  options: ClientOptions
): Effect.fn.Return<Channel, InvalidOptions, RaftClientTransport | Scope.Scope> {
  const { exactlyOnce, timeoutMillis } = yield* OptionSchema.decode(RemoteChannel.schema, options)
  const channel = yield* RemoteChannel.make(machine.name, options)
  const session = yield* Session.make(channel, { exactlyOnce, timeoutMillis })
  // If the current caller is a web user, `withForwarding` makes the call on that user's behalf.
  return withForwarding(machine, session)
})
