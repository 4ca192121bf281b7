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
import * as UnnamedCalls from "./internal/service/layers/UnnamedCalls.ts"
import { checkSameCore } from "./internal/service/layers/MachineLayers.ts"
import * as OptionSchema from "./internal/util/OptionSchema.ts"

const utf8 = new TextEncoder()

/**
 * The index of a key's group, from 0 to `count - 1`: the unsigned CRC-32 (IEEE, as in zlib) of its bytes,
 * modulo `count`. A string is encoded as UTF-8. This mapping will never change, so a client in another
 * language can compute it too. In Python it is `zlib.crc32(key.encode()) % count`.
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
 * The `groupId` of the group with this index. With 8 groups, the ids run from "0-of-8" to "7-of-8".
 *
 * @since 0.1.0
 * @category functions
 */
export const idOf = (index: number, count: number): string => `${index}-of-${count}`

/**
 * The `preferredLeader` of the group with this index. The groups are assigned to the nodes round-robin. The
 * ids are sorted first, so that all nodes get the same result, in whatever order they list them.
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
  /** The methods of the group that owns a key; see {@link indexOf}. */
  readonly forKey: (key: string | Uint8Array) => Methods
  /**
   * The methods of all groups, by index, for a call that must ask each of them. Their answers do not reflect
   * a single point in time.
   */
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
 * count; see the guide "Split a group". Throws unless `count` is an integer from 1 to 1024.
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

    const toContext = (contexts: ReadonlyArray<Context.Context<Machine>>): Context.Context<Self> => {
      const all = contexts.map((context) => Context.get(context, machine))
      const groups: Groups<Methods> = { all, forKey: (key) => all[indexOf(key, count)]! }
      return Context.add(UnnamedCalls.markerOf(machine.internals.machine), Key, groups)
    }

    const buildClients = (options: ClientOptions, connectTimeoutMillis: number) => {
      const clientOf = (index: number) =>
        machine.layerClient({ ...options, groupId: idOf(index, count), endpoints: options.endpoints(index) })
      // If somebody raises the count without a split, the added groups start empty, and would answer for keys
      // whose data is elsewhere. So this transport connects to the other groups only after a node of group 0
      // has confirmed the count.
      const withCountCheck = (transport: RaftClientTransport["Service"]) =>
        GroupCountCheck.around(
          transport,
          GroupId.make(idOf(0, count)),
          options.endpoints(0),
          connectTimeoutMillis
        )
      return buildEach(count, clientOf).pipe(Effect.updateService(RaftClientTransport, withCountCheck))
    }

    const layers: Pick<Class<Self, Name, Methods>, "layerClient" | "layerMemory"> = {
      layerClient: (options) =>
        checkSameCore([machine]).pipe(
          Effect.andThen(OptionSchema.decode(clientSchema, options)),
          Effect.flatMap(({ connectTimeoutMillis }) => buildClients(options, connectTimeoutMillis)),
          Effect.map(toContext),
          Layer.effectContext
        ),
      layerMemory: buildEach(count, () => machine.layerMemory).pipe(
        Effect.map(toContext),
        Layer.effectContext
      )
    }
    return Object.assign(Key, layers, { count })
  }

/**
 * Builds one layer for each group in the current Scope, and returns their contexts by the index of the group.
 *
 * The layers are merged so that they start and stop concurrently. But they all provide the same service, of
 * which the merged context keeps only one. So each layer's context is recorded when that layer has been
 * built.
 */
const buildEach = <A, E, R>(count: number, makeLayer: (index: number) => Layer.Layer<A, E, R>) =>
  Effect.suspend(() => {
    const contexts: Array<Context.Context<A>> = []
    const layers = Array.from({ length: count }, (_, index) =>
      // `layerMemory` is the same layer for all groups. Without `fresh` it would be built only once, and they
      // would share one state.
      Layer.tap(Layer.fresh(makeLayer(index)), (context) =>
        Effect.sync(() => {
          contexts[index] = context
        })
      )
    )
    // `Layer.empty` is there because the type of `mergeAll` demands at least one argument.
    return Effect.as(Layer.build(Layer.mergeAll(Layer.empty, ...layers)), contexts)
  })
