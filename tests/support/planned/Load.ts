/** Callers of every kind that keep calling, and the checks of what they have seen. */
import { RaftClientTransport } from "@effect-raft/core/RaftClientTransport"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import { balancer, behindBalancer } from "./ClientLinks.ts"
import { type Caller, type Failure, type Running, schedulesMore } from "./States.ts"

interface NamedCaller extends Caller {
  readonly name: string
  /** The node in whose process it runs. */
  readonly at?: string
  /** It writes only at the worst moment: just before a node closes its connections. */
  readonly isIdle?: boolean
}

const connectAll = Effect.fnUntraced(function* (
  { local, remote }: Running,
  members: ReadonlyArray<string>,
  transport: RaftClientTransport["Service"],
  backends: () => ReadonlyArray<string>
) {
  const callers: Array<NamedCaller> = []
  for (const at of members)
    for (const [name, connect] of Object.entries(local)) callers.push({ name, at, ...(yield* connect(at)) })
  if (remote === undefined) return callers
  for (const hasSession of [false, true]) {
    const session = hasSession ? " with a session" : ""
    const direct = Effect.provideService(remote(members, hasSession), RaftClientTransport, transport)
    callers.push({ name: `direct${session}`, ...(yield* direct) })
    for (const hash of members.keys()) {
      const connect = Effect.suspend(() =>
        Effect.provideService(
          remote([balancer], hasSession),
          RaftClientTransport,
          behindBalancer(transport, backends, hash)
        )
      )
      callers.push({ name: `balanced${session}`, ...(yield* connect) })
      if (!hasSession) callers.push({ name: "balanced and idle", isIdle: true, ...(yield* connect) })
    }
  }
  return callers
})

const upTo = (millis: number) => Effect.flatMap(Random.nextBetween(1, millis), Effect.sleep)

/** Starts the callers, which run until the Scope closes. `problems` gets what goes wrong. */
export const start = Effect.fnUntraced(function* (
  running: Running,
  options: {
    readonly members: ReadonlyArray<string>
    readonly transport: RaftClientTransport["Service"]
    readonly pauseMillis: number
    readonly problems: Set<string>
  }
) {
  const { cluster, jobs } = running
  const { members, pauseMillis, problems, transport } = options
  /** The nodes that the balancer uses, and whose own callers are running. */
  const serving = new Set(members)
  /** The nodes whose own streams and locks have ended with them. */
  const interrupted = new Set<string | undefined>()
  // A balancer without a healthy backend tries all of them.
  const backends = () => (serving.size === 0 ? members : Array.from(serving))
  const callers = yield* connectAll(running, members, transport, backends)
  yield* cluster.drive(Effect.forEach(callers, ({ count }) => count, { concurrency: "unbounded" }))

  /** How often each write may have been applied. */
  const allowed = new Map<number, ReadonlyArray<number>>()
  const streamed = new Map<NamedCaller, number>()
  const woken = yield* Latch.make()
  /** The pending calls, by the node in whose process they are made. */
  const calls = new Map<string | undefined, number>()
  let [lastId, acknowledged, isOver] = [0, 0, false]

  for (const [place, caller] of callers.entries()) {
    const { at, counts, holdLock, name } = caller
    const isServing = () => at === undefined || serving.has(at)
    const report = (what: string) => (error: Failure) =>
      Effect.sync(() => void problems.add(`${name}: ${what}: ${error.message}`))
    const repeat = (call: Effect.Effect<unknown>, pause: Effect.Effect<void>) =>
      Effect.gen(function* () {
        yield* pause
        if (isOver || !isServing()) return
        calls.set(at, (calls.get(at) ?? 0) + 1)
        yield* call
        calls.set(at, calls.get(at)! - 1)
      }).pipe(Effect.forever, Effect.forkScoped)

    const write = Effect.suspend(() => {
      const id = ++lastId
      return Effect.matchEffect(caller.write(id), {
        onSuccess: () => Effect.sync(() => allowed.set(id, [1]) && (acknowledged += 1)),
        onFailure: (error) => {
          allowed.set(id, error.outcome === "none" ? [0] : [0, 1])
          // A caller has no other node than its own, but it must learn that it can call again.
          return error.outcome === "none" && !isServing() ? Effect.void : report("a write failed")(error)
        }
      })
    })
    const read = Effect.suspend(() => {
      const least = acknowledged
      return Effect.matchEffect(caller.count, {
        onSuccess: (count) => Effect.sync(() => count < least && problems.add(`${name}: a read was stale`)),
        onFailure: (error) => (isServing() ? report("a read failed")(error) : Effect.void)
      })
    })
    if (caller.isIdle === true) yield* repeat(write, woken.await)
    // A storage engine has few callers, so each makes several writes at a time.
    else yield* Effect.replicateEffect(repeat(write, upTo(pauseMillis)), counts === undefined ? 5 : 1)
    // A refused read would lead its client away from a node before a write could fail there.
    if (!name.startsWith("balanced") || name.endsWith("session")) yield* repeat(read, upTo(300))

    if (!name.endsWith("session")) continue
    const inBackground = (what: string, effect: Effect.Effect<unknown, Failure>) =>
      Effect.forkScoped(
        Effect.catch(effect, (error) => (interrupted.has(at) ? Effect.void : report(what)(error)))
      )
    const onCount = (count: number) =>
      Effect.sync(() => {
        if (count < streamed.get(caller)!) problems.add(`${name}: a stream went back`)
        streamed.set(caller, count)
      })
    streamed.set(caller, 0)
    yield* inBackground("a stream failed", Stream.runForEach(counts!, onCount))
    if (holdLock !== undefined) yield* inBackground("a lock was lost", holdLock(`lock-${place}`))
  }

  /** Ends the calls, and compares the state with what the callers were told. */
  const check = Effect.gen(function* () {
    isOver = true
    yield* cluster.until(
      "all calls have ended",
      () => Array.from(calls.values()).every((count) => count === 0),
      {
        within: "1 minute"
      }
    )
    // For the last timers and jobs.
    yield* cluster.advance(1500)
    const ids = yield* cluster.drive(callers.find(({ at }) => at === undefined || serving.has(at))!.ids)
    const applied = Map.groupBy(ids, (id) => id)
    for (const [id, counts] of allowed) {
      const count = applied.get(id)?.length ?? 0
      if (!counts.includes(count))
        problems.add(`a write was applied ${count} times instead of ${counts.join(" or ")}`)
      if (jobs === undefined || !schedulesMore(id) || count === 0) continue
      if (applied.get(-id)?.length !== 1) problems.add("a timer did not fire exactly once")
      if (!jobs.includes(id)) problems.add("a job did not run")
    }
    for (const [{ at, name }, count] of streamed)
      if (!interrupted.has(at) && count !== ids.length) problems.add(`${name}: a stream has a gap`)
    if (acknowledged < 5 * callers.length) problems.add(`only ${acknowledged} writes were made`)
  })

  return {
    check,
    wakeIdleCallers: Effect.andThen(
      woken.release,
      Effect.replicateEffect(Effect.yieldNow, 5, { discard: true })
    ),
    /** The node's own callers make no more calls, and the balancer sends it no new clients. */
    takeOut: (nodeId: string) =>
      Effect.suspend(() => {
        serving.delete(nodeId)
        interrupted.add(nodeId)
        // Only a node with state machines finishes the calls of its own process, and only through a leader
        // that stays.
        const finishesCalls = running.remote !== undefined && members.length > 1
        const isIdle = () => finishesCalls || (calls.get(nodeId) ?? 0) === 0
        return cluster.until(`${nodeId} has no calls`, isIdle)
      }),
    putBack: (nodeId: string) => void serving.add(nodeId)
  }
})
