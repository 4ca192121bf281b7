/**
 * The services of a `StateMachine` class: its methods over the channel of a node, of a remote client and in memory, and its
 * `RaftNode`.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type { ClientOptions } from "../../RaftConfig.ts"
import { decodeOption } from "../model/Options.ts"
import type * as RaftNode from "../../RaftNode.ts"
import type { Channel } from "../calls/Channel.ts"
import * as RemoteChannel from "../client/RemoteChannel.ts"
import type { Machine, Tagged } from "../model/Machine.ts"
import { toNumbers } from "../model/Settings.ts"
import type { LocalChannel } from "../server/LocalChannel.ts"
import * as Session from "../sessions/Session.ts"
import * as Authorization from "./Authorization.ts"
import type { AnyDefinition, AnySchemas, Implementation } from "./Implementation.ts"
import { compile } from "./Compiler.ts"
import * as LocalNode from "./LocalNode.ts"
import * as Memory from "./Memory.ts"
import * as Methods from "./Methods.ts"
import * as RaftOptions from "./RaftOptions.ts"

/** What the testing kit needs of a class. */
export interface Internals<Methods> {
  readonly machine: Machine
  readonly implementation: Implementation
  readonly makeMethods: (channel: Channel) => Methods
  readonly commands: Readonly<Record<string, AnySchemas>>
  readonly schemas: Readonly<Record<string, AnySchemas>>
}

/** The channel that the methods of a node's own process use: with a session, and on behalf of the current caller. */
export const connect = (
  implementation: Implementation,
  channel: LocalChannel,
  { exactlyOnce }: Pick<RaftNode.Options, "exactlyOnce">
): Effect.Effect<Channel, never, Scope.Scope> =>
  Effect.map(Session.make(channel, { exactlyOnce }), (session) =>
    Authorization.around(implementation, channel, session)
  )

/** The key of a state machine's service, with the static members of its class. */
export const make = (name: string, definition: AnyDefinition) => {
  const implementation = compile(name, definition)
  const { machine } = implementation
  const Key = Context.Service<object, object>(name)
  const Node = Context.Service<RaftNode.Of<unknown>, RaftNode.RaftNode<unknown, Tagged>>(`${name}/Node`)
  const makeMethods = (channel: Channel) => Methods.make(implementation, channel)

  const layer = ({ config, ...options }: RaftNode.Options) =>
    Layer.effectContext(
      Effect.gen(function* () {
        const node = yield* LocalNode.start(machine, {
          ...options,
          config: yield* RaftOptions.toConfig(config)
        })
        const channel = yield* connect(implementation, node.channel, options)
        return Context.make(Key, makeMethods(channel)).pipe(
          Context.add(Node, LocalNode.toRaftNode(implementation, node))
        )
      })
    )

  const layerClient = ({ exactlyOnce, ...options }: ClientOptions) =>
    Layer.effect(
      Key,
      Effect.gen(function* () {
        yield* decodeOption("exactlyOnce", RaftOptions.schemas.exactlyOnce, exactlyOnce)
        const settings: RemoteChannel.Options = {
          endpoints: [],
          ...(yield* toNumbers(options, RemoteChannel.optionNames))
        }
        const { timeoutMillis = RemoteChannel.defaultTimeoutMillis } = settings
        const channel = yield* RemoteChannel.make(name, settings)
        return makeMethods(yield* Session.make(channel, { exactlyOnce, timeoutMillis }))
      })
    )

  const internals: Internals<unknown> = {
    machine,
    implementation,
    makeMethods,
    commands: definition.commands,
    schemas: { ...definition.commands, ...definition.queries }
  }

  return Object.assign(Key, {
    layer,
    layerClient,
    layerMemory: Layer.effect(Key, Effect.map(Memory.make(implementation), makeMethods)),
    Node,
    internals
  })
}
