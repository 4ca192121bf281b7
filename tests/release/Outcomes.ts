/**
 * The workload with which `upgrade.e2e.test.ts` checks that two releases compute the same state.
 *
 * An _outcome_ is one way in which a command, a timer or a job can end, such as a success, an exception or a
 * full quota. Many outcomes leave a trace in the replicated state: in a session, under an idempotency key, or
 * in the schedule. The workload causes each of these on a `MixedCluster`, and then waits until the nodes have
 * compared the digests (hashes) of their states. When you add such an outcome to the library, add it here.
 *
 * The commands and jobs that it calls are defined in `upgrade/Machines.ts`.
 */
import * as Caller from "@effect-raft/core/Caller"
import { isRefusal } from "@effect-raft/core/internal/machines/definition/ReplyCodec"
import * as Session from "@effect-raft/core/internal/machines/sessions/Session"
import * as RemoteChannel from "@effect-raft/core/internal/service/client/RemoteChannel"
import { RaftError, specificOf } from "@effect-raft/core/RaftError"
import type { ScheduledItem } from "@effect-raft/core/RaftNode"
import * as TcpClientTransport from "@effect-raft/transport-tcp/TcpClientTransport"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { note, until } from "../support/Command.ts"
import { type MixedCluster, sessionTimeoutMillis } from "./MixedCluster.ts"
import { Memory, Sql } from "./upgrade/Machines.ts"

type Call = Effect.Effect<unknown, { readonly _tag: string }>

/** The options for a call with a new idempotency key. */
const newKey = () => ({ idempotencyKey: crypto.randomUUID() })

/** Runs a call, and returns "Success" or the most specific tag of its error. */
const tagOf = (call: Call) =>
  Effect.match(call, {
    onSuccess: () => "Success",
    onFailure: (error) => (error instanceof RaftError ? specificOf(error.reason) : error)._tag
  })

/** Repeats a call until it fails, as it must when it has filled a quota. */
const repeatUntilFailure = (call: () => Call): Call => Effect.forever(Effect.suspend(call))

/** Returns the parts of the workload. The test runs each of them under a suitable leader. */
export const make = (cluster: MixedCluster) => {
  const { admin, kv, memory, sql } = cluster
  /** The descriptions of the outcomes after which the nodes have compared their digests. */
  const reached = new Set<string>()

  /**
   * Waits until the nodes agree on their state, and records the outcome as reached. It must run right after
   * that outcome, because a session keeps a reply only until its next command.
   */
  const compareAfter = Effect.fnUntraced(function* (outcome: string) {
    yield* note(`comparing digests after: ${outcome}`)
    yield* cluster.awaitConfirmedDigests
    reached.add(outcome)
  })

  /** Runs a call that must end with `expectedTag`, and then compares the states. */
  const reach = Effect.fnUntraced(function* (outcome: string, expectedTag: string, call: Call) {
    expect(yield* tagOf(call), outcome).toBe(expectedTag)
    yield* compareAfter(outcome)
  })

  /** Counts the timers and jobs with this name in a machine's schedule for which `holds` is true. */
  const countScheduled = (machine: string, name: string, holds: (item: ScheduledItem) => boolean) =>
    Effect.map(admin.scheduled({ machine, name }), (items) => items.filter(holds).length)

  /** Runs `schedule`, waits until the timer or job that it adds has failed, and then compares the states. */
  const reachFailedItem = Effect.fnUntraced(function* (machine: string, name: string, schedule: Call) {
    const countFailed = countScheduled(machine, name, ({ state }) => state === "Failed")
    const before = yield* countFailed
    yield* schedule
    yield* until(Effect.map(countFailed, (count) => count > before))
    yield* compareAfter(`${machine}: the scheduled ${name} fails`)
  })

  /** The outcomes that an in-memory state machine and a SQL machine have in common. */
  const sharedOutcomes = Effect.gen(function* () {
    for (const [name, machine] of [
      [Memory.key, memory],
      [Sql.key, sql]
    ] as const) {
      for (const [where, makeOptions] of [
        ["in a session", () => ({})],
        ["under a key", () => ({ ...newKey(), exactlyOnce: false })]
      ] as const) {
        yield* reach(`${name}: a success ${where}`, "Success", machine.Reply({ bytes: 1 }, makeOptions()))
        yield* reach(`${name}: a declared error ${where}`, "SoldOut", machine.Refuse({}, makeOptions()))
        yield* reach(`${name}: an exception ${where}`, "CommandFailed", machine.Throw({}, makeOptions()))
      }

      // One key is used for two different payloads.
      const key = newKey()
      const reuse = Effect.andThen(machine.Reply({ bytes: 1 }, key), machine.Reply({ bytes: 2 }, key))
      yield* reach(`${name}: a reused key`, "IdempotencyKeyReused", reuse)

      // The command is sent twice with one key. In memory, a web user's keys may take only 1 MiB, so the
      // reply is not kept, and the second call fails. The SQL machine already fails the first call.
      const bytes = machine === sql ? 5e6 : 1.1e6
      const sendTwice = Effect.replicateEffect(machine.Reply({ bytes }, newKey()), 2)
      const caller = machine === sql ? undefined : Caller.web(crypto.randomUUID())
      yield* reach(
        `${name}: a reply that is too large`,
        "CommandFailed",
        Effect.provideService(sendTwice, Caller.Current, caller)
      )

      // `Throw` runs as a timer, and `Fail` is a job.
      for (const item of ["Throw", "Fail"] as const)
        yield* reachFailedItem(name, item, machine.Schedule({ name: item }))
    }
  })

  const keyValueOutcomes = Effect.gen(function* () {
    // There is no such user.
    const change = { _tag: "DeleteUser", user: "ann" } as const
    yield* reach("the store refuses a change", "AuthError", kv.AuthChange({ change }, newKey()))
    yield* kv.SetQuota({ bytes: 10_000 })
    yield* reach(
      "the store is full",
      "QuotaExceeded",
      kv.Put({ key: "large", value: new Uint8Array(20_000) })
    )
  })

  const quotaOutcomes = Effect.gen(function* () {
    yield* reach("the database is full", "QuotaExceeded", repeatUntilFailure(sql.Grow))
    yield* sql.Clear()

    // The first reply takes nearly all of the 1 MiB that a web user's keys may take. Small ones fill the
    // rest.
    const fillKeys = Effect.andThen(
      memory.Reply({ bytes: 1_040_000 }, newKey()),
      repeatUntilFailure(() => memory.Reply({ bytes: 1_000 }, newKey()))
    )
    const caller = Caller.web(crypto.randomUUID())
    yield* reach(
      "a caller's keys are full",
      "Overloaded",
      Effect.provideService(fillKeys, Caller.Current, caller)
    )
  })

  /**
   * Reaches a denial in the log and an expired session. It sends the records of the session by hand, because
   * an ordinary client would hide whether a denied command has reached the log, and that its session has
   * expired.
   */
  const sessionOutcomes = Effect.gen(function* () {
    const transport = yield* Layer.build(TcpClientTransport.layer({}))
    const channel = yield* Effect.provide(RemoteChannel.make(Memory.key, cluster.clientOptions), transport)
    const { session } = yield* Session.send(channel, { _tag: "Open" })

    // Two concurrent claims of one new ticket both get into the log. There, the `allow` rule denies the
    // second.
    const claim = { _tag: "Claim", "~caller": Caller.web("ann"), ticket: session.index }
    const command = Memory.internals.machine.command.encode(claim)
    const send = (sequence: number) =>
      Session.send(channel, { _tag: "Command", session, sequence, acknowledgedBelow: 0, command })
    const answers = yield* Effect.forEach([0, 1], send, { concurrency: 2 })
    expect(answers.map(({ reply }) => isRefusal(reply))).toEqual([false, true])
    yield* compareAfter("a denial in the log")

    // Each keep-alive is sent only after the timeout, until one finds that the session has expired.
    const keepAlive = Session.send(channel, { _tag: "KeepAlive", session, acknowledgedBelow: 0 })
    const tooLate = Effect.forever(Effect.delay(keepAlive, sessionTimeoutMillis + 500))
    yield* reach("an expired session", "SessionExpired", tooLate)
  }).pipe(Effect.scoped)

  /** Waits until each of the two machines has a job `Hang`, which never ends, for which `holds` is true. */
  const awaitHangingJobs = (holds: (item: ScheduledItem) => boolean) =>
    Effect.forEach([Memory.key, Sql.key], (name) =>
      until(Effect.map(countScheduled(name, "Hang", holds), (count) => count > 0))
    )

  return {
    reached,
    /** The outcomes that any leader can reach. */
    ordinary: Effect.all([sharedOutcomes, keyValueOutcomes, quotaOutcomes, sessionOutcomes]),
    /** The outcomes that need a leader whose heap is over its quota. */
    overMemoryQuota: Effect.gen(function* () {
      yield* reach(
        "the heap is full",
        "QuotaExceeded",
        repeatUntilFailure(() => memory.Reply({ bytes: 1 }))
      )
      yield* reachFailedItem(Memory.key, "Multiply", memory.Schedule({ name: "Multiply" }))
    }),
    /**
     * Makes a leader crash while it runs jobs, so that the schedule counts a crashed attempt. That needs a
     * recorded start of the attempt, and only a leader that has taken a job over records one. So `transfer`
     * must make another node the leader, and `crash` must kill that node.
     */
    crashedJobs: Effect.fnUntraced(function* <E, R>(
      transfer: Effect.Effect<unknown, E>,
      crash: Effect.Effect<void, Error, R>
    ) {
      for (const machine of [memory, sql]) yield* machine.Schedule({ name: "Hang" })
      yield* awaitHangingJobs(({ state }) => state === "Running")
      yield* transfer
      yield* awaitHangingJobs(({ state }) => state === "Running")
      yield* crash
      yield* awaitHangingJobs(({ attempts }) => attempts > 0)
      yield* compareAfter("a leader crashes during a job")
    })
  }
}
