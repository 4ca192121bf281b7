/**
 * Spreads the keys of a state machine over several Raft groups (sharding). Start with {@link Service}.
 *
 * Each group has its own log, leader and processes, so that groups can use several cores. A command is atomic
 * within its group; there are no transactions across groups. The number of groups is part of each group's id,
 * which every handshake checks, so a client with a different count cannot send a command to the wrong group.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Struct from "effect/Struct"
import * as Crc32 from "effect/encoding/Crc32"
import * as Layer from "effect/Layer"
import * as GroupCountCheck from "./internal/service/client/GroupCountCheck.ts"
import { GroupId } from "./internal/raft/model/NodeId.ts"
import { RaftClientTransport } from "./RaftClientTransport.ts"
import type * as RaftConfig from "./RaftConfig.ts"
import type * as StateMachine from "./StateMachine.ts"
import * as RemoteChannel from "./internal/service/client/RemoteChannel.ts"
import { checkSameCore } from "./internal/service/layers/MachineLayers.ts"
import * as OptionSchema from "./internal/util/OptionSchema.ts"

const utf8 = new TextEncoder()

/**
 * The index of a key's group, from 0 to `count - 1`: the unsigned CRC-32 (IEEE, as in zlib) of its bytes,
 * modulo `count`. A string is encoded as UTF-8. This never changes, and in Python it is
 * `zlib.crc32(key.encode()) % count`.
 *
 * **Example**
 *
 * ```ts
 * import { Groups } from "@effect-raft/core"
 *
 * // The id of the group, out of four, that holds this customer.
 * const groupId = Groups.idOf(Groups.indexOf("customer-42", 4), 4)
 * ```
 *
 * @since 0.1.0
 * @category functions
 */
export const indexOf = (key: string | Uint8Array, count: number): number =>
  Crc32.compute(typeof key === "string" ? utf8.encode(key) : key) % count

/**
 * The `groupId` of the group with this index, from "0-of-8" to "7-of-8".
 *
 * @since 0.1.0
 * @category functions
 */
export const idOf = (index: number, count: number): string => `${index}-of-${count}`

/**
 * The `preferredLeader` of the group with this index: round-robin over the sorted ids, so that all nodes
 * agree.
 *
 * @since 0.1.0
 * @category functions
 */
export const preferredLeaderOf = (index: number, nodeIds: ReadonlyArray<string>): string | undefined =>
  nodeIds.toSorted()[index % nodeIds.length]

/**
 * The methods of a state machine in each of its groups.
 *
 * @since 0.1.0
 * @category models
 */
export interface Groups<Methods> {
  /** The group that owns a key; see {@link indexOf}. */
  readonly forKey: (key: string | Uint8Array) => Methods
  /** All groups by index, for scatter-gather. Their answers do not reflect a single point in time. */
  readonly all: ReadonlyArray<Methods>
}

/**
 * The options for a client that connects to all groups. Its limits apply to each group. It has no
 * `clusterId`, because each group has its own.
 *
 * @since 0.1.0
 * @category options
 */
export interface ClientOptions extends Omit<RaftConfig.ClientOptions, "endpoints" | "groupId" | "clusterId"> {
  /** The client addresses of the nodes in the group with this index. */
  readonly endpoints: (index: number) => ReadonlyArray<string>
}

/**
 * The class of a set of groups: the key of its service, and the layers that provide it.
 *
 * @since 0.1.0
 * @category models
 */
export interface Class<Self, Name extends string, Methods> extends Context.ServiceClass<
  Self,
  Name,
  Groups<Methods>
> {
  /** The number of groups. */
  readonly count: number
  /**
   * Connects to each group on first use. `NodeRaft.layerClient` provides TCP. If the nodes have a different
   * number of groups, calls fail immediately with the reason `Unreachable`, which names both numbers, and
   * have no effect. One node of group 0 must be up to confirm the number before the first call.
   */
  readonly layerClient: (
    options: ClientOptions
  ) => Layer.Layer<Self, RaftConfig.InvalidOptions, RaftClientTransport>
  /** A separate in-memory state for each group, for tests. */
  readonly layerMemory: Layer.Layer<Self>
}

const clientSchema = OptionSchema.struct<ClientOptions>()({
  ...Struct.omit(RemoteChannel.schema.fields, ["groupId", "clusterId"]),
  endpoints: OptionSchema.Callback
})

const maxCount = 1024

/**
 * Defines `count` groups of a `StateMachine` or `SqlMachine`. Once they have data, only a split changes the
 * count; see the guide "Split a group". Throws unless it is an integer from 1 to 1024.
 *
 * **Example**
 *
 * ```ts
 * import { Effect, Schema } from "effect"
 * import { Groups, StateMachine } from "@effect-raft/core"
 *
 * class Counter extends StateMachine.Service<Counter>()("app/Counter", {
 *   state: Schema.Int,
 *   initial: 0,
 *   commands: { Increment: { apply: (total) => ({ state: total + 1 }) } }
 * }) {}
 *
 * class Counters extends Groups.Service<Counters>()("app/Counters", { machine: Counter, count: 4 }) {}
 *
 * const program = Effect.gen(function* () {
 *   const counters = yield* Counters
 *   yield* counters.forKey("alice").Increment()
 *   return yield* Effect.forEach(counters.all, (counter) => counter.state())
 * }).pipe(Effect.provide(Counters.layerMemory))
 * ```
 *
 * @since 0.1.0
 * @category constructors
 */
export const Service =
  <Self>() =>
  <const Name extends string, Machine, MachineName extends string, State, Command, Methods>(
    name: Name,
    definition: {
      readonly machine: StateMachine.Class<Machine, MachineName, State, Command, Methods>
      readonly count: number
    }
  ): Class<Self, Name, Methods> => {
    const { count, machine } = definition
    if (!Number.isInteger(count) || count < 1 || count > maxCount)
      throw new RangeError(`${name}: invalid count ${count}: expected an integer from 1 to ${maxCount}`)
    const Key = Context.Service<Self, Groups<Methods>>()(name)

    // Merged layers start and stop concurrently.
    const build = <A, E, R>(makeLayer: (index: number) => Layer.Layer<A, E, R>) =>
      Effect.suspend(() => {
        const contexts: Array<Context.Context<A>> = []
        const layers = Array.from({ length: count }, (_, index) =>
          Layer.tap(Layer.fresh(makeLayer(index)), (context) =>
            Effect.sync(() => (contexts[index] = context))
          )
        )
        return Effect.as(Layer.build(Layer.mergeAll(Layer.empty, ...layers)), contexts)
      })
    const groupsOf = (contexts: ReadonlyArray<Context.Context<Machine>>): Groups<Methods> => {
      const all = contexts.map((context) => Context.get(context, machine))
      return { all, forKey: (key) => all[indexOf(key, count)]! }
    }

    const statics: Pick<Class<Self, Name, Methods>, "layerClient" | "layerMemory"> = {
      layerClient: (options) =>
        Effect.flatMap(
          Effect.andThen(checkSameCore([machine]), OptionSchema.decode(clientSchema, options)),
          ({ connectTimeoutMillis }) =>
            build((index) =>
              machine.layerClient({
                ...options,
                groupId: idOf(index, count),
                endpoints: options.endpoints(index)
              })
            ).pipe(
              Effect.updateService(RaftClientTransport, (transport) =>
                GroupCountCheck.around(
                  transport,
                  GroupId.make(idOf(0, count)),
                  options.endpoints(0),
                  connectTimeoutMillis
                )
              )
            )
        ).pipe(Effect.map(groupsOf), Layer.effect(Key)),
      layerMemory: build(() => machine.layerMemory).pipe(Effect.map(groupsOf), Layer.effect(Key))
    }
    return Object.assign(Key, statics, { count })
  }
