/**
 * The jobs that `scenarios/Features.ts` times, such as listing all keys or opening many watches. Each has a
 * _size_, such as the number of keys, and runs in the same way on our server and on etcd, unless it says
 * otherwise.
 *
 * A fast answer is worthless if it is wrong, so a job checks its result, and fails with `BenchFailed` if the
 * server has not done the work.
 */
import * as EtcdCalls from "@effect-raft/cost/EtcdCalls"
import { methods } from "@effect-raft/etcd/internal/protocol/Methods"
import { Kv } from "@effect-raft/kv/Kv"
import { KvMachine } from "@effect-raft/kv/KvMachine"
import * as Lock from "@effect-raft/kv/Lock"
import * as NodeRaft from "@effect-raft/node/NodeRaft"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { sumAll } from "effect/Number"
import type * as Scope from "effect/Scope"
import * as NodeChildProcess from "node:child_process"
import type * as Budget from "../Budget.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import type { Program } from "../cluster/Program.ts"
import { rangeCount } from "../load/Drivers.ts"
import { BenchFailed, type Figures } from "../Scenario.ts"
import * as Statistics from "../Statistics.ts"
import * as Waiting from "../Waiting.ts"
import * as Burst from "./Burst.ts"

/** A running cluster of one member, ours or etcd's. */
export interface Server {
  readonly pid: number
  /** The address at which it serves etcd's API. */
  readonly etcdAddress: string
  /** The address for native clients, which only our server has. */
  readonly nativeAddress?: string
  /** The command line with which its own CLI gets a key, or deletes all keys that have a prefix. */
  readonly cli: (action: "get" | "delete prefix", key: string) => Program
}

type Failure = { readonly message: string }

/** Measures a job once. It can be run repeatedly. */
type Round = Effect.Effect<Figures, Failure>

/** Prepares what all rounds of a job share, such as the keys to be listed, and returns the round. */
type Job = (server: Server, size: number) => Effect.Effect<Round, Failure, Scope.Scope>

const valueBytes = 256
/** etcd allows 128 operations in a transaction. */
const putsPerTransaction = 125
/** No lease expires during a run. */
const leaseSeconds = 3600

const list: Job = Effect.fnUntraced(function* (server, size) {
  const call = yield* connect(server)
  const prefix = `list-${size}/`
  yield* fill(call, prefix, size)
  const listAll = Effect.flatMap(call("Range", rangeOf(prefix)), (response) =>
    ensure(
      rangeCount.decode(response).count === size && response.length > size * valueBytes,
      `A list did not return all of ${size} keys`
    )
  )
  return timeServer(server, listAll)
})

/** Renews each of `size` leases once, on one stream. */
const renewLeases: Job = Effect.fnUntraced(function* (server, size) {
  const call = yield* connect(server)
  const ids = yield* Effect.replicateEffect(grantLease(call), size, { concurrency: 128 })
  const requests = ids.map((ID) => ({ ID }))
  const isRenewed = (response: Uint8Array) => methods.LeaseKeepAlive.response().decode(response).TTL > 0
  const renewAll = Effect.flatMap(Burst.send(server.etcdAddress, "LeaseKeepAlive", requests), (responses) =>
    ensure(responses.every(isRenewed), "A lease was not renewed")
  )
  return Effect.scoped(timeServer(server, renewAll))
})

/** Opens `size` watches on one stream, each for a key of its own. Closing them is not timed. */
const openWatches: Job = (server, size) => {
  const requests = Arr.makeBy(size, (number) => ({
    request_union: { _tag: "create_request" as const, value: { key: keyOf("watched/", number) } }
  }))
  const isOpen = (response: Uint8Array) => {
    const { canceled, created } = methods.Watch.response().decode(response)
    return created && !canceled
  }
  const openAll = Effect.flatMap(Burst.send(server.etcdAddress, "Watch", requests), (responses) =>
    ensure(responses.every(isOpen), "A watch was refused")
  )
  return Effect.succeed(Effect.scoped(timeServer(server, openAll)))
}

const deletePrefix: Job = (server, size) =>
  Effect.map(connect(server), (call) =>
    Effect.gen(function* () {
      const prefix = "deleted/"
      yield* fill(call, prefix, size)
      const figures = yield* timeServer(server, runProgram(server.cli("delete prefix", prefix)))
      const remaining = rangeCount.decode(yield* call("Range", rangeOf(prefix))).count
      yield* ensure(remaining === 0, `The CLI has left ${remaining} of ${size} keys`)
      return figures
    })
  )

/** Gets a value of `size` bytes with the CLI. This job times the CLI's own process, and not the server. */
const getWithCli: Job = Effect.fnUntraced(function* (server, size) {
  const call = yield* connect(server)
  const key = `get-${size}`
  const value = "v".repeat(size)
  yield* call("Put", { key: Buffer.from(key), value: Buffer.from(value) })
  return timeProgram(server.cli("get", key), value)
})

/**
 * `size` callers ask for one lock at once, and release it as soon as they have it. Each has a lease of its
 * own. Our server is called with the native client's `withLock`, and etcd through its lock service.
 */
const takeLock: Job = Effect.fnUntraced(function* (server, size) {
  const lockOnce =
    server.nativeAddress === undefined
      ? yield* makeEtcdLock(server)
      : yield* makeNativeLock(server.nativeAddress)
  return Effect.gen(function* () {
    // On a busy host, a waiter can time out or lose its lease. The table lists such failures.
    let failed = 0
    const countFailure = Effect.sync(() => {
      failed++
    })
    const waiter = Effect.catch(lockOnce, () => countFailure)
    const allWaiters = Effect.replicateEffect(waiter, size, { concurrency: "unbounded", discard: true })
    const figures = yield* timeServer(server, allWaiters)
    yield* ensure(failed < size, `None of ${size} waiters got the lock`)
    return { ...figures, failed }
  })
})

export const jobs: Record<Budget.Feature, Job> = {
  list,
  "lease renewals": renewLeases,
  watches: openWatches,
  "cli delete": deletePrefix,
  "cli get": getWithCli,
  lock: takeLock
}

const makeNativeLock = (address: string) =>
  Effect.map(
    Layer.build(Layer.provide(Kv.layer, NodeRaft.layerClient(KvMachine, { endpoints: [address] }))),
    (context): Effect.Effect<unknown, Failure> => Effect.provide(Lock.withLock("lock")(Effect.void), context)
  )

/** Revoking the lease releases the lock, as it does in `withLock`. */
const makeEtcdLock = (server: Server) =>
  Effect.map(connect(server), (call): Effect.Effect<unknown, Failure> =>
    Effect.flatMap(grantLease(call), (lease) =>
      Effect.andThen(call("Lock", { name: Buffer.from("lock"), lease }), call("LeaseRevoke", { ID: lease }))
    )
  )

const connect = ({ etcdAddress }: Server) => EtcdCalls.connect({ endpoints: [etcdAddress] })

const grantLease = (call: EtcdCalls.Client) =>
  Effect.map(
    call("LeaseGrant", { TTL: leaseSeconds }),
    (bytes) => methods.LeaseGrant.response().decode(bytes).ID
  )

const keyOf = (prefix: string, number: number): Buffer =>
  Buffer.from(`${prefix}${String(number).padStart(7, "0")}`)

/** The range of all keys of `keyOf` with this prefix. They continue with digits, which sort before "~". */
const rangeOf = (prefix: string) => ({ key: Buffer.from(prefix), range_end: Buffer.from(`${prefix}~`) })

/** Writes `count` keys with this prefix. */
const fill = (call: EtcdCalls.Client, prefix: string, count: number) => {
  const value = Buffer.alloc(valueBytes, "v")
  const puts = Arr.makeBy(count, (number) => ({
    request: { _tag: "request_put" as const, value: { key: keyOf(prefix, number), value } }
  }))
  return Effect.forEach(Arr.chunksOf(puts, putsPerTransaction), (success) => call("Txn", { success }), {
    concurrency: 8,
    discard: true
  })
}

const ensure = (isRight: boolean, message: string): Effect.Effect<void, BenchFailed> =>
  isRight ? Effect.void : Effect.fail(new BenchFailed({ message }))

/**
 * Measures the CPU time that the server spends on `work`. The time runs from one idle moment to the next, so
 * it leaves out what remains of the preparation, and includes what the server does after it has answered.
 */
const timeServer = Effect.fnUntraced(function* <R>(
  { pid }: Server,
  work: Effect.Effect<unknown, Failure, R>
) {
  yield* Waiting.untilIdle([pid])
  const cpuMillisBefore = ProcessUsage.readExactCpuMillis(pid)
  yield* Waiting.limit("the end of a job", work)
  yield* Waiting.untilIdle([pid])
  return { cpuMillis: ProcessUsage.readExactCpuMillis(pid) - cpuMillisBefore }
})

const startsPerRound = 3

/**
 * Measures the CPU time of a program, as the median of several starts. Fails unless its output contains
 * `expected`.
 */
export const timeProgram = (program: Program, expected = ""): Round => {
  const timeOnce = Effect.flatMap(runProgram(program), ({ cpuMillis, output }) =>
    Effect.as(ensure(output.includes(expected), `${program.command} has printed a wrong answer`), cpuMillis)
  )
  return Effect.map(Effect.replicateEffect(timeOnce, startsPerRound), (times) => ({
    cpuMillis: Statistics.median(times)
  }))
}

/**
 * Makes bash run its arguments, and then print their user and system time in seconds as the last line of
 * stderr. Node can't tell the CPU time of a child process, and /proc rounds it to 10 ms.
 */
const timeScript = 'LC_NUMERIC=C TIMEFORMAT="%3U %3S"; time "$@"'

/** Runs a program to its end, and returns its output and its CPU time. Fails unless it exits with 0. */
const runProgram = ({ args, command }: Program) =>
  Effect.callback<{ readonly output: string; readonly cpuMillis: number }, BenchFailed>((resume, signal) => {
    const bashArgs = ["-c", timeScript, "bash", command, ...args]
    NodeChildProcess.execFile("bash", bashArgs, { signal }, (error, output, errors) => {
      if (error !== null) return resume(Effect.fail(new BenchFailed({ message: error.message })))
      const seconds = errors.trimEnd().split("\n").at(-1)!.split(" ").map(Number)
      resume(Effect.succeed({ output, cpuMillis: 1000 * sumAll(seconds) }))
    })
  })
