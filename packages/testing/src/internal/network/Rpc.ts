/**
 * The calls of a service over the simulated network, from its clients and between its nodes: `labrpc` in the
 * MIT 6.824 labs.
 *
 * A request and its reply each cross one link, which may delay or lose them. Unlike a message of Raft, a
 * request is never duplicated: a caller who has sent it once may rely on that. It is delivered even if its
 * caller has given up meanwhile.
 */
import { fromReason, OutcomeUnknown, type RaftError, Unreachable } from "@effect-raft/core/RaftError"
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Predicate from "effect/Predicate"
import { show } from "../invariants/Difference.ts"
import { drawDelay, type LinkSettings, lost } from "./LinkFaults.ts"
import { makeRng, type Rng } from "../Rng.ts"

/**
 * The methods of a service that return an Effect, as a caller on another machine sees them.
 *
 * @since 0.1.0
 * @category models
 */
export type Remote<Service> = {
  readonly [
    Name in keyof Service as Service[Name] extends (...args: never) => Effect.Effect<unknown, unknown>
      ? Name
      : never
  ]: Service[Name] extends (...args: infer Args) => Effect.Effect<infer A, infer E>
    ? (...args: Args) => Effect.Effect<A, E | RaftError>
    : never
}

/**
 * The simulated network, as one caller sees it: `labrpc` in the MIT 6.824 labs. Each node of `makeService`
 * and `simulateService` provides it to its service. A test gets one from `cluster.client(name)`.
 *
 * @since 0.1.0
 * @category services
 */
export class Network extends Context.Service<
  Network,
  {
    /**
     * The methods of a service on the node at `address`, which is `n1`, or `g1/n1` in a cluster with the
     * `groupId` g1. A call takes at least a millisecond in each direction, and does not advance the clock:
     * pass it to `drive`.
     *
     * The request and the reply are subject to partitions and link settings. If either is lost, the call
     * fails with `OutcomeUnknown` 100 ms later. It fails the same way if the node stops before it answers. If
     * the node is down, it fails with `Unreachable`. Arrays, plain objects, Maps, Sets and bytes in arguments
     * and results are copied.
     */
    readonly connect: <Id, Service>(service: Context.Key<Id, Service>, address: string) => Remote<Service>
  }
>()("@effect-raft/testing/Network") {}

/** A node, as the end of a call. */
export interface Host {
  /**
   * Whether its cluster's partitions separate it from the node or client at this address, in one direction.
   */
  readonly isCut: (other: string, direction: "To" | "From") => boolean
  readonly settingsOf: (other: string, direction: "To" | "From") => LinkSettings
  readonly hasOwnSettings: (other: string, direction: "To" | "From") => boolean
  /** Waits while the node is paused. */
  readonly awake: Effect.Effect<void>
  /**
   * Runs a handler in the node's application. `undefined` if that is not running. The exit is `undefined` if
   * the handler is cut short.
   */
  readonly serve: <A, E>(
    handler: (services: Context.Context<never>) => Effect.Effect<A, E>
  ) => Effect.Effect<Exit.Exit<A, E> | undefined> | undefined
}

export interface Options {
  /** The address of a node, or the name of a client. */
  readonly from: string
  /** Whether the caller's process has been killed. Its finalizers still run, and must reach nobody. */
  readonly isKilled: () => boolean
  readonly seed: string
  readonly hosts: ReadonlyMap<string, Host>
  /** Adds a line to the trace. */
  readonly note: (who: string, text: () => string) => void
  /** Runs a message's journey in a fiber that outlives the caller. */
  readonly runFork: (journey: Effect.Effect<void>) => void
}

/** How long a caller takes to notice a loss. In the labs it is up to as long. */
const lossMillis = 100

export const make = ({ from, hosts, isKilled, note, runFork, seed }: Options): Network["Service"] => {
  const rngs = new Map<string, Rng>()

  /** Carries a request to `to`, or a reply from there. Returns whether it has arrived. */
  const travel = Effect.fnUntraced(function* (to: string, server: Host, isReply: boolean) {
    const [atServer, atCaller] = isReply ? (["To", "From"] as const) : (["From", "To"] as const)
    const caller = hosts.get(from)
    const isCut = () => server.isCut(from, atServer) || caller?.isCut(to, atCaller) === true
    if (!rngs.has(to)) rngs.set(to, makeRng(`${seed}/calls/${from}>${to}`))
    const settings = caller?.hasOwnSettings(to, atCaller)
      ? caller.settingsOf(to, atCaller)
      : server.settingsOf(from, atServer)
    const delayMillis = drawDelay(rngs.get(to)!, settings, isReply)
    if (delayMillis === lost || isCut()) return false
    // Otherwise a clerk that tries one server after the other would keep the clock from moving.
    yield* Effect.sleep(Math.max(1, delayMillis))
    yield* (isReply ? caller : server)?.awake ?? Effect.void
    return !isCut()
  })

  const exchange = Effect.fnUntraced(function* (
    to: string,
    handler: (services: Context.Context<never>) => Effect.Effect<unknown, unknown>,
    describe: () => string
  ) {
    const lose = (what: string) => {
      note(from, () => `xx ${to} ${describe()}: ${what}`)
      // A real caller cannot tell a lost request from a lost reply either.
      return Effect.delay(Effect.fail(noReply(to)), lossMillis)
    }
    const refuse = (detail: string) => {
      note(from, () => `xx ${to} ${describe()}: ${detail}`)
      return Effect.delay(Effect.fail(fromReason(new Unreachable({ waitedMillis: 1, detail }))), 1)
    }
    if (isKilled()) return yield* Effect.fail(noReply(to))
    note(from, () => `>> ${to} ${describe()}`)
    const server = hosts.get(to)
    if (server === undefined)
      return yield* refuse(
        `no node has the address ${to}; the addresses are ${Array.from(hosts.keys()).join(", ")}. Any additional cluster must be created \`beside\` these`
      )
    if (!(yield* travel(to, server, false))) return yield* lose("the request is lost")
    const served = server.serve(handler)
    if (served === undefined) return yield* refuse(`${to} is down`)
    const exit = yield* served
    if (exit === undefined) return yield* lose(`${to} stopped without replying`)
    if (!(yield* travel(to, server, true))) return yield* lose("the reply is lost")
    note(from, () => `<< ${to} ${describe()} ${describeExit(exit)}`)
    return yield* exit
  })

  const call = (service: Context.Key<unknown, unknown>, to: string, method: string, given: Array<unknown>) =>
    Effect.suspend(() => {
      const [sent, args] = [copy(given), copy(given)]
      const handler = (services: Context.Context<never>) =>
        Effect.mapBoth(invoke(Context.getOrUndefined(services, service), method, args, service.key), {
          onFailure: copy,
          onSuccess: copy
        })
      const reply = Deferred.makeUnsafe<unknown, unknown>()
      const describe = () => `${method}(${sent.map(show).join(", ")})`
      runFork(
        exchange(to, handler, describe).pipe(
          // The journey is interrupted when the cluster closes.
          Effect.onExit((exit) =>
            Deferred.done(reply, Exit.hasInterrupts(exit) ? Exit.fail(noReply(to)) : exit)
          ),
          Effect.ignore
        )
      )
      return Deferred.await(reply)
    })

  return {
    // The methods are not known yet: the node may be down. Without `then`, a promise does not take the proxy
    // for a promise.
    connect: <Id, Service>(service: Context.Key<Id, Service>, address: string) =>
      new Proxy({} as Remote<Service>, {
        get: (_, method) =>
          typeof method === "string" && method !== "then"
            ? (...args: Array<unknown>) => call(service, address, method, args)
            : undefined
      })
  }
}

const noReply = (to: string): RaftError => fromReason(new OutcomeUnknown({ detail: `no reply from ${to}` }))

type Methods = Partial<Record<string, (...args: ReadonlyArray<unknown>) => Effect.Effect<unknown, unknown>>>

const invoke = (service: unknown, method: string, args: ReadonlyArray<unknown>, key: string) =>
  Effect.suspend(
    () =>
      (service as Methods | undefined)?.[method]?.(...args) ??
      Effect.die(new Error(`${key}.${method} was called, but the node's layer does not provide it`))
  )

const describeExit = (exit: Exit.Exit<unknown, unknown>): string =>
  Exit.isSuccess(exit)
    ? exit.value === undefined
      ? "succeeds"
      : `returns ${show(exit.value)}`
    : `fails with ${String(Cause.squash(exit.cause))}`

/**
 * Two machines share no memory, and a service that sends a part of its state must not see later changes to
 * it. Instances of other classes are passed as they are: `structuredClone` would drop their methods, and
 * those of Effect are immutable.
 */
const copy = <A>(value: A): A => {
  if (Array.isArray(value)) return value.map(copy) as A
  if (value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value) as A
  if (value instanceof Map) return new Map(copy(Array.from(value))) as A
  if (value instanceof Set) return new Set(copy(Array.from(value))) as A
  if (!Predicate.isObject(value)) return value
  const prototype = Object.getPrototypeOf(value) as object | null
  if (prototype !== null && prototype !== Object.prototype) return value
  return Object.setPrototypeOf(Object.fromEntries(copy(Object.entries(value))), prototype) as A
}
