/**
 * Sends the calls of a client to a node that can process them.
 *
 * A caller sends its request on the current connection and awaits a `Deferred`. If there is no connection, or
 * no capacity on it, the call waits in the backlog. The router's fiber connects to one node after the other,
 * and sends the backlog in order. Calls have no fibers or timers of their own, unless they have less time
 * than the client's timeout.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Monotonic from "../../util/Monotonic.ts"
import {
  fromReason,
  OutcomeUnknown,
  Overloaded,
  type RaftError,
  ShuttingDown,
  specificOf,
  type SpecificReason,
  Unreachable
} from "../../../RaftError.ts"
import { isNodeFault } from "../../machines/errors/Reasons.ts"
import { PendingCalls, runTimeouts } from "../../raft/calls/PendingCalls.ts"
import * as Spans from "../../raft/model/Spans.ts"
import type { Deadline } from "../../machines/sessions/Deadline.ts"
import { type Call, Connection } from "./Connection.ts"
import * as Dialer from "./Dialer.ts"
import * as LeaderSearch from "./LeaderSearch.ts"
import * as StalledLeaderProbe from "./StalledLeaderProbe.ts"

interface RoutedCall extends Call {
  readonly sinceMillis: number
  /** Whether it fails when all endpoints were tried, instead of waiting for the next round. */
  readonly failFast: boolean
  /** Its id in `Router.calls`; -1 if it was not admitted. */
  id: number
  /** Set when the router ends the call, which may happen between two attempts. */
  aborted: Cause.Cause<SpecificReason> | undefined
}

/** The pause before a call is sent again that the node's release did not understand. */
const mismatchPauseMillis = 50

/**
 * Starts a router that uses the leader, or any node. When the Scope closes, the router and all its calls end.
 * `fallback` gets the queries that the leader's release does not understand.
 */
export const make = Effect.fnUntraced(function* (
  settings: Dialer.Settings,
  target: "leader" | "any",
  fallback?: Router
) {
  const clock = yield* Clock.Clock
  const router = new Router(settings, () => Monotonic.millisOf(clock), fallback)
  yield* Effect.raceFirst(runConnections(router, target === "leader"), router.runTimeouts()).pipe(
    Effect.scoped,
    Effect.tapCauseIf(Cause.hasDies, (cause) => {
      router.stop(cause)
      return Effect.logError("The client has stopped because of a defect", cause)
    }),
    Effect.annotateLogs({ fiber: "clientRouter" }),
    Effect.forkScoped
  )
  yield* Effect.addFinalizer(() => Effect.sync(() => router.stop(Cause.fail(new ShuttingDown()))))
  return router
})

/** The router's fiber: uses one connection after the other, each until it is retired. */
const runConnections = Effect.fnUntraced(function* (router: Router, seeksLeader: boolean) {
  const { dialer, settings } = router
  const follow = (leaderAt: string | null = null) =>
    seeksLeader && leaderAt !== null && dialer.endpoints.follow(leaderAt)

  const connect = Effect.gen(function* () {
    yield* router.hasBacklog.await
    if (dialer.mustPause()) router.onRoundFailed()
    const connection = new Connection(yield* dialer.connect, dialer.endpoints, !seeksLeader)
    const { endpoint, handshake } = connection
    if (follow(handshake.leaderAt))
      connection.retire({ problem: `${endpoint} is not the leader`, state: "Declined", isReusable: true })
    return connection
  }).pipe(
    Effect.tapError((error) =>
      Effect.sync(() => dialer.endpoints.cannotConnect(error) && router.refuseBacklog(error.message))
    ),
    Effect.eventually
  )

  while (true) {
    const connection = yield* connect
    router.current = connection
    const retirement = yield* Effect.raceAllFirst([
      Deferred.await(connection.retired),
      router.sendBacklog(connection),
      seeksLeader ? StalledLeaderProbe.watch(connection, dialer, settings.stallTimeoutMillis) : Effect.never,
      seeksLeader ? LeaderSearch.run(connection, dialer) : Effect.never
    ])
    router.current = undefined
    dialer.endpoints.left(connection.endpoint, retirement, connection.hasServed)
    follow(retirement.leaderAt)
  }
})

/** The pending calls of a client. */
export class Router {
  readonly settings: Dialer.Settings
  readonly dialer: Dialer.Dialer
  readonly hasBacklog = Latch.makeUnsafe(false)
  /** The connection for new calls. */
  current: Connection | undefined
  private readonly nowMillis: () => number
  /** Every pending call, the oldest first. */
  private readonly calls = new PendingCalls<RoutedCall>()
  /** Calls that wait to be sent. Not a `Queue`, because a call must leave it when it ends. */
  private readonly backlog = new Set<RoutedCall>()
  private stopped: Cause.Cause<SpecificReason> | undefined
  private readonly fallback: Router | undefined

  constructor(settings: Dialer.Settings, nowMillis: () => number, fallback?: Router) {
    this.fallback = fallback
    this.settings = settings
    this.nowMillis = nowMillis
    this.dialer = Dialer.make(settings)
  }

  /** The number of pending calls. */
  get size(): number {
    return this.calls.size
  }

  /**
   * Sends a request, and again while that is safe. A command carries the caller's span. After an interruption
   * the node drops the request if it still waits; a command may also be applied. `deadline` can end the call
   * before its timeout.
   */
  call(
    request: Call["request"],
    isQuery: boolean,
    deadline?: Pick<Deadline, "remainingAt">,
    failFast = false
  ): Effect.Effect<Uint8Array, RaftError> {
    return Effect.suspend(() => {
      const traceParent = isQuery ? undefined : Spans.toTraceParent(Spans.current())
      const call: RoutedCall = {
        request: traceParent === undefined ? request : (id) => ({ ...request(id), traceParent }),
        isQuery,
        failFast,
        answer: Deferred.makeUnsafe(),
        isSent: false,
        connection: undefined,
        requestId: -1,
        sinceMillis: this.nowMillis(),
        id: -1,
        aborted: undefined
      }
      const first = Effect.suspend(() => this.admit(call) ?? this.attempt(call))
      // The retries are set up only after the first attempt has failed, which is rare.
      const answered = Effect.catch(first, (reason) =>
        Effect.mapError(
          this.retry(call, reason, call.sinceMillis + Math.min(limitMillis, timeoutMillis)),
          fromReason
        )
      )
      const { timeoutMillis } = this.settings
      const limitMillis = deadline?.remainingAt(call.sinceMillis) ?? timeoutMillis
      const limited =
        limitMillis < timeoutMillis
          ? Effect.raceFirst(answered, this.expireAfter(call, limitMillis))
          : answered
      return Effect.onExitPrimitive(limited, () => {
        this.remove(call)
        return undefined
      })
    })
  }

  /** Sends a command that gets one round of the endpoints, which begins now. */
  callFailingFast(request: Call["request"]): Effect.Effect<Uint8Array, RaftError> {
    return Effect.suspend(() => {
      this.dialer.beginRound()
      return this.call(request, false, undefined, true)
    })
  }

  /** Registers the call, or returns its refusal. */
  private admit(call: RoutedCall): Effect.Effect<never, SpecificReason> | undefined {
    const limit = this.settings.maxCalls
    call.aborted = this.stopped
    if (this.calls.size >= limit) return Effect.fail(new Overloaded({ bound: "maxCalls", limit }))
    call.id = this.calls.add(call)
    return undefined
  }

  private attempt(call: RoutedCall): Effect.Effect<Uint8Array, SpecificReason> {
    if (call.aborted !== undefined) return Effect.failCause(call.aborted)
    if (call.failFast && this.dialer.isPausing()) return Effect.fail(this.describeRound(call))
    if (this.backlog.size > 0 || this.current?.send(call) !== true) {
      this.backlog.add(call)
      this.hasBacklog.openUnsafe()
    }
    return Deferred.await(call.answer)
  }

  /**
   * A node's fault needs no pause: it has retired the connection, so the call waits in the backlog for the
   * next one.
   */
  private retry(
    call: RoutedCall,
    reason: SpecificReason,
    dueMillis: number
  ): Effect.Effect<Uint8Array, SpecificReason> {
    const isSafe = (reason: SpecificReason) =>
      this.stopped === undefined && isNodeFault(reason) && (reason.outcome === "none" || call.isQuery)
    const again = Effect.suspend(() => {
      call.answer = Deferred.makeUnsafe()
      return this.attempt(call)
    })
    const recover = (last: SpecificReason): Effect.Effect<Uint8Array, SpecificReason> => {
      if (isSafe(last)) return Effect.catch(again, recover)
      // Ends before the timeout would, which says less.
      const hasTime = this.nowMillis() + mismatchPauseMillis + Dialer.maxBackoffMillis < dueMillis
      if (last._tag !== "ApiMismatch" || !hasTime) return Effect.fail(last)
      if (!call.isQuery || this.fallback === undefined)
        return Effect.catch(Effect.delay(again, mismatchPauseMillis), recover)
      const deadline = { remainingAt: (nowMillis: number) => dueMillis - nowMillis }
      return Effect.mapError(this.fallback.call(call.request, true, deadline), (error) =>
        specificOf(error.reason)
      )
    }
    return recover(reason)
  }

  private remove(call: RoutedCall): void {
    this.calls.take(call.id)
    this.leaveBacklog(call)
    if (call.isSent) call.connection?.abandon(call)
  }

  private leaveBacklog(call: RoutedCall): void {
    if (this.backlog.delete(call) && this.backlog.size === 0) this.hasBacklog.closeUnsafe()
  }

  /** Ends calls without an answer: a command that was sent with `OutcomeUnknown`, the others with `cause`. */
  private abort(calls: ReadonlyArray<RoutedCall>, detail: string, cause: Cause.Cause<SpecificReason>): void {
    // All of them first, because a caller continues inside `doneUnsafe`, and nothing may send them
    // afterwards.
    for (const call of calls) this.remove(call)
    for (const call of calls) {
      call.aborted = call.isSent && !call.isQuery ? Cause.fail(new OutcomeUnknown({ detail })) : cause
      Deferred.doneUnsafe(call.answer, Effect.failCause(call.aborted))
    }
  }

  /** Ends all calls, also later ones. */
  stop(cause: Cause.Cause<SpecificReason>): void {
    this.stopped ??= cause
    const calls = this.calls.takeWhile(() => true)
    this.abort(calls, "the client was closed before the answer arrived", cause)
  }

  /** The one timer for all calls. */
  runTimeouts(): Effect.Effect<never> {
    const { calls, nowMillis } = this
    const { timeoutMillis } = this.settings
    const expire = (sinceMillis: number) =>
      this.expire(calls.takeWhile((call) => call.sinceMillis <= sinceMillis))
    const oldestMillis = () => calls.oldest()?.sinceMillis
    return runTimeouts({ timeoutMillis, nowMillis, calls: [{ oldestMillis, expire }] })
  }

  /** Ends the call through its `Deferred`, because an interruption would not say whether it was sent. */
  private expireAfter(call: RoutedCall, millis: number): Effect.Effect<never> {
    const expire = Effect.sync(() => this.expire([call]))
    return Effect.andThen(Effect.delay(expire, millis), Effect.never)
  }

  private expire(calls: ReadonlyArray<RoutedCall>): void {
    if (calls.length === 0) return
    const { endpoints } = this.dialer
    const silence = this.current && `${this.current.endpoint} did not answer`
    const detail = silence && this.current?.hasServed ? silence : endpoints.explain(silence)
    this.abort(calls, detail, Cause.fail(endpoints.unreachable(this.settings.timeoutMillis, detail)))
  }

  /** All nodes refuse this client, so waiting does not help. */
  refuseBacklog(detail: string): void {
    this.abort([...this.backlog], detail, Cause.fail(new Unreachable({ waitedMillis: 0, detail })))
  }

  /** All endpoints were tried, and a pause begins. */
  onRoundFailed(): void {
    for (const call of [...this.backlog].filter(({ failFast }) => failFast)) {
      const reason = this.describeRound(call)
      this.abort([call], reason.detail, Cause.fail(reason))
    }
  }

  private describeRound({ sinceMillis }: RoutedCall): Unreachable {
    // 0 would say that a retry does not help.
    const waitedMillis = Math.max(1, Math.round(this.nowMillis() - sinceMillis))
    return new Unreachable({ waitedMillis, detail: this.dialer.endpoints.explain() })
  }

  /** Sends waiting calls in order, whenever the connection has capacity. */
  sendBacklog(connection: Connection): Effect.Effect<never> {
    const send = Effect.sync(() => {
      for (const call of this.backlog) {
        if (!connection.send(call)) break
        this.leaveBacklog(call)
      }
    })
    return Effect.forever(this.hasBacklog.whenOpen(connection.hasCapacity.whenOpen(send)), {
      disableYield: true
    })
  }
}
