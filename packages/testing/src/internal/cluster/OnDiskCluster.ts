/**
 * A test cluster whose nodes run `OnDiskRaft` on a storage engine of the test, with a service on top. The
 * clock is held for all code of the engine, so that it may do real I/O.
 */
import type { NodeId } from "@effect-raft/core/Identity"
import { OnDiskRaft, OnDiskStateMachine } from "@effect-raft/core/OnDiskRaft"
import type { StartError } from "@effect-raft/core/RaftNode"
import { OnDiskService } from "@effect-raft/core/unstable"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Disk, type Session } from "../disk/ServiceDisk.ts"
import type { DataComparison } from "../invariants/DataComparison.ts"
import * as ResultComparison from "../invariants/ResultComparison.ts"
import type { Time } from "../time/Time.ts"
import * as ServiceCluster from "./ServiceCluster.ts"

export type EngineCall = "apply" | "flush" | "export" | "install"

export interface Options extends Omit<ServiceCluster.Options, "compareSnapshots"> {
  /** Built in each run of a node, with its `Disk` and the services of the caller of `make`. */
  readonly stateMachine: Layer.Layer<OnDiskStateMachine, unknown, unknown>
  /**
   * Runs when a call begins. The Scope closes when the call has ended; an export lasts as long as its pin.
   */
  readonly onCall?:
    | ((nodeId: NodeId, call: EngineCall) => Effect.Effect<void, never, Scope.Scope>)
    | undefined
  readonly comparison?: DataComparison | undefined
}

/**
 * Starts a cluster that runs until the scope closes. A start also fails with the error of `stateMachine`,
 * which its type does not show.
 */
export const make = ({ comparison, onCall = () => Effect.void, stateMachine, ...options }: Options) =>
  ServiceCluster.start<OnDiskRaft["Service"]>(options, (violate, tools) => {
    const { addressOf, context, finish, sessionOf, time } = tools
    /** What the layer provides in the latest run of each node. */
    const engines = new Map<NodeId, Context.Context<OnDiskStateMachine>>()

    /** The engine may sleep while it opens or closes, so the time passes meanwhile. */
    const open = Effect.fnUntraced(function* (nodeId: NodeId, session: Session) {
      const name = `the state machine of ${addressOf(nodeId)}`
      const scope = yield* Effect.acquireRelease(Scope.make(), (own, exit) =>
        finish(
          `${name} closes`,
          Effect.catchCauseIf(
            time.hold(Scope.close(own, exit)),
            () => session.refusal() !== undefined,
            () => Effect.void
          )
        )
      )
      const build = Effect.updateContext(
        Layer.buildWithScope(Layer.fresh(stateMachine), scope),
        (ofNode: Context.Context<never>) =>
          Context.add(Context.merge(context, ofNode), Disk, session.disk) as Context.Context<unknown>
      )
      return yield* finish(`${name} opens`, orRefusal(session, time.hold(build)))
    })

    return {
      start: Effect.fnUntraced(function* (nodeOptions, nodeId) {
        const session = sessionOf(nodeId)
        const engine = yield* Effect.mapError(open(nodeId, session), (error) => error as StartError)
        engines.set(nodeId, engine)
        const machine = wrap(
          Context.get(engine, OnDiskStateMachine),
          (effect) => orRefusal(session, time.hold(effect)),
          time.hold,
          (call) => onCall(nodeId, call)
        )
        const raft = yield* Effect.provideService(
          OnDiskService.make(nodeOptions),
          OnDiskStateMachine,
          comparison === undefined ? machine : yield* comparison.watch(nodeId, machine, engine, session)
        )
        return {
          ...raft,
          read: (query, reading) => raft.read(Effect.isEffect(query) ? time.hold(query) : query, reading)
        } satisfies OnDiskRaft["Service"]
      }),
      servicesOf: (raft, { nodeId }) => Effect.succeed(Context.add(engines.get(nodeId)!, OnDiskRaft, raft)),
      makeTracer: ResultComparison.make(options.describeCommand ?? ServiceCluster.describeAsText, violate)
    }
  })

/**
 * However an engine reports that its disk has gone, the node must see a `StorageError`, which is expected of
 * a killed node.
 */
const orRefusal = <A, R>(session: Session, effect: Effect.Effect<A, unknown, R>) =>
  Effect.catchCauseIf(
    effect,
    () => session.refusal() !== undefined,
    () => Effect.fail(session.refusal())
  )

const wrap = (
  machine: OnDiskStateMachine["Service"],
  run: <A, R>(effect: Effect.Effect<A, unknown, R>) => Effect.Effect<A, unknown, R>,
  hold: Time["hold"],
  begin: (call: EngineCall) => Effect.Effect<void, never, Scope.Scope>
): OnDiskStateMachine["Service"] => {
  const call = <A>(name: EngineCall, effect: () => Effect.Effect<A, unknown>) =>
    Effect.scoped(Effect.andThen(begin(name), run(Effect.suspend(effect))))
  /** Holds the clock for the finalizers too. */
  const acquire = <A>(effect: Effect.Effect<A, unknown, Scope.Scope>) =>
    Effect.flatMap(
      Effect.acquireRelease(Scope.make(), (scope, exit) => hold(Scope.close(scope, exit))),
      (scope) => run(Scope.provide(effect, scope))
    )
  return {
    position: run(machine.position),
    isEmpty: run(machine.isEmpty),
    apply: (...batch) => call("apply", () => machine.apply(...batch)),
    flush: call("flush", () => machine.flush),
    export: Effect.map(Effect.andThen(begin("export"), acquire(machine.export)), (bytes) =>
      Stream.scoped(Stream.fromPull(Effect.map(acquire(Stream.toPull(bytes)), hold)))
    ),
    install: (bytes) => call("install", () => machine.install(bytes))
  }
}
