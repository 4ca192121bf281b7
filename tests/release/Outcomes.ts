/**
 * A workload that reaches each outcome that leaves a trace in the replicated state: in a session, under an
 * idempotency key, or in the schedule. When you add such an outcome to the library, add it here.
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

const newKey = () => ({ idempotencyKey: crypto.randomUUID() })

const tagOf = (call: Call) =>
  Effect.match(call, {
    onSuccess: () => "Success",
    onFailure: (error) => (error instanceof RaftError ? specificOf(error.reason) : error)._tag
  })

/** Repeats a call until it fails, which a quota must cause. */
const fill = (call: () => Call): Call => Effect.forever(Effect.suspend(call))

export const make = (cluster: MixedCluster) => {
  const { admin, kv, memory, sql } = cluster
  /** The outcomes that the nodes have reached and then compared. */
  const reached = new Set<string>()

  /** Compares at once, because a session keeps a reply only until its next command. */
  const compare = Effect.fnUntraced(function* (outcome: string) {
    yield* note(`comparing digests after: ${outcome}`)
    yield* cluster.compareDigests
    reached.add(outcome)
  })

  const reach = Effect.fnUntraced(function* (outcome: string, expected: string, call: Call) {
    expect(yield* tagOf(call), outcome).toBe(expected)
    yield* compare(outcome)
  })

  const findItems = (machine: string, name: string, holds: (item: ScheduledItem) => boolean) =>
    Effect.map(admin.scheduled({ machine, name }), (items) => items.filter(holds).length)

  const reachFailedItem = Effect.fnUntraced(function* (machine: string, name: string, schedule: Call) {
    const failed = findItems(machine, name, ({ state }) => state === "Failed")
    const before = yield* failed
    yield* schedule
    yield* until(Effect.map(failed, (count) => count > before))
    yield* compare(`${machine}: the scheduled ${name} fails`)
  })

  const ofBothKinds = Effect.gen(function* () {
    for (const [name, machine] of [
      [Memory.key, memory],
      [Sql.key, sql]
    ] as const) {
      for (const [where, options] of [
        ["in a session", () => ({})],
        ["under a key", () => ({ ...newKey(), exactlyOnce: false })]
      ] as const) {
        yield* reach(`${name}: a success ${where}`, "Success", machine.Reply({ bytes: 1 }, options()))
        yield* reach(`${name}: a declared error ${where}`, "SoldOut", machine.Refuse({}, options()))
        yield* reach(`${name}: an exception ${where}`, "CommandFailed", machine.Throw({}, options()))
      }
      const key = newKey()
      const reuse = Effect.andThen(machine.Reply({ bytes: 1 }, key), machine.Reply({ bytes: 2 }, key))
      yield* reach(`${name}: a reused key`, "IdempotencyKeyReused", reuse)
      // A web user's key in memory cannot keep the reply for the retry, and the database refuses it at once.
      const large = Effect.replicateEffect(
        machine.Reply({ bytes: machine === sql ? 5e6 : 1.1e6 }, newKey()),
        2
      )
      const caller = machine === sql ? undefined : Caller.web(crypto.randomUUID())
      yield* reach(
        `${name}: a reply that is too large`,
        "CommandFailed",
        Effect.provideService(large, Caller.Current, caller)
      )
      for (const item of ["Throw", "Fail"] as const)
        yield* reachFailedItem(name, item, machine.Schedule({ name: item }))
    }
  })

  const ofStore = Effect.gen(function* () {
    const change = { _tag: "DeleteUser", user: "ann" } as const
    yield* reach("the store refuses a change", "AuthError", kv.AuthChange({ change }, newKey()))
    yield* kv.SetQuota({ bytes: 10_000 })
    yield* reach(
      "the store is full",
      "QuotaExceeded",
      kv.Put({ key: "large", value: new Uint8Array(20_000) })
    )
  })

  const ofQuotas = Effect.gen(function* () {
    yield* reach("the database is full", "QuotaExceeded", fill(sql.Grow))
    yield* sql.Clear()
    const keys = Effect.andThen(
      memory.Reply({ bytes: 1_040_000 }, newKey()),
      fill(() => memory.Reply({ bytes: 1_000 }, newKey()))
    )
    const caller = Caller.web(crypto.randomUUID())
    yield* reach(
      "a caller's keys are full",
      "Overloaded",
      Effect.provideService(keys, Caller.Current, caller)
    )
  })

  /**
   * Sends the records of a session by hand. A client would hide that its session has expired, and whether a
   * denied command has reached the log.
   */
  const ofSession = Effect.gen(function* () {
    const transport = yield* Layer.build(TcpClientTransport.layer({}))
    const channel = yield* Effect.provide(RemoteChannel.make(Memory.key, cluster.clientOptions), transport)
    const { session } = yield* Session.send(channel, { _tag: "Open" })
    const claim = { _tag: "Claim", "~caller": Caller.web("ann"), ticket: session.index }
    const command = Memory.internals.machine.command.encode(claim)
    const send = (sequence: number) =>
      Session.send(channel, { _tag: "Command", session, sequence, acknowledgedBelow: 0, command })
    const answers = yield* Effect.forEach([0, 1], send, { concurrency: 2 })
    expect(answers.map(({ reply }) => isRefusal(reply))).toEqual([false, true])
    yield* compare("a denial in the log")

    const keepAlive = Session.send(channel, { _tag: "KeepAlive", session, acknowledgedBelow: 0 })
    const tooLate = Effect.forever(Effect.delay(keepAlive, sessionTimeoutMillis + 500))
    yield* reach("an expired session", "SessionExpired", tooLate)
  }).pipe(Effect.scoped)

  const untilHanging = (holds: (item: ScheduledItem) => boolean) =>
    Effect.forEach([Memory.key, Sql.key], (name) =>
      until(Effect.map(findItems(name, "Hang", holds), Boolean))
    )

  return {
    reached,
    /** The outcomes that any leader can reach. */
    ordinary: Effect.all([ofBothKinds, ofStore, ofQuotas, ofSession]),
    /** Needs a leader whose heap is over its quota. */
    overMemoryQuota: Effect.gen(function* () {
      yield* reach(
        "the heap is full",
        "QuotaExceeded",
        fill(() => memory.Reply({ bytes: 1 }))
      )
      yield* reachFailedItem(Memory.key, "Multiply", memory.Schedule({ name: "Multiply" }))
    }),
    /** Only a new leader records the start of an attempt. So `transfer` makes one, and `crash` kills it. */
    crashedJobs: Effect.fnUntraced(function* <E, R>(
      transfer: Effect.Effect<unknown, E>,
      crash: Effect.Effect<void, Error, R>
    ) {
      for (const machine of [memory, sql]) yield* machine.Schedule({ name: "Hang" })
      yield* untilHanging(({ state }) => state === "Running")
      yield* transfer
      yield* untilHanging(({ state }) => state === "Running")
      yield* crash
      yield* untilHanging(({ attempts }) => attempts > 0)
      yield* compare("a leader crashes during a job")
    })
  }
}
