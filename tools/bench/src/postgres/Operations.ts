/**
 * The operations with which `scenarios/Postgres.ts` compares effect-raft and PostgreSQL, the targets for
 * their results, and the functions that measure one round. Both sides get the same kinds of HTTP requests
 * (see `Api.ts`), on the tables that `Tables.ts` describes. A `Stack` is all servers of one side.
 *
 * A fast answer is worthless if it is wrong, so each answer is checked, and {@link audit} checks the tables
 * afterwards. A request that fails is only counted, but a wrong answer ends the benchmark.
 */
import * as Effect from "effect/Effect"
import * as ClosedLoop from "../ClosedLoop.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed } from "../Scenario.ts"
import type * as Api from "./Api.ts"
import * as Stack from "./Stack.ts"
import { computeTotal, type Sizes } from "./Tables.ts"
import * as Waiting from "../Waiting.ts"

interface Request {
  /** The part of the URL after `/bench/` or `/stored/`. */
  readonly path: string
  /** A write has a payload, and a read has none. */
  readonly payload?: object
  readonly headers?: Api.KeyHeaders
  readonly isCorrect: (answer: unknown) => boolean
}

export const randomBelow = (limit: number): number => Math.floor(Math.random() * limit)

const maxTransferAmount = 5000

/**
 * The transaction of pgbench: adds a random amount to an account (`aid`), a teller and the teller's branch.
 */
const transfer = (sizes: Sizes): Request => {
  const branch = randomBelow(sizes.branches)
  const teller = branch * sizes.tellersPerBranch + randomBelow(sizes.tellersPerBranch)
  const account = randomBelow(sizes.accounts)
  const delta = randomBelow(2 * maxTransferAmount + 1) - maxTransferAmount
  return {
    path: "Transfer",
    payload: { aid: account, bid: branch, tid: teller, delta },
    // The answer is the account's new balance, which depends on the transfers of the other clients.
    isCorrect: Number.isInteger
  }
}

const userCount = 2000

/** A transfer with a new idempotency key, from a random user. */
const keyedTransfer = (sizes: Sizes): Request => ({
  ...transfer(sizes),
  headers: { user: `user-${randomBelow(userCount)}`, "idempotency-key": crypto.randomUUID() }
})

/** A simplified New-Order transaction of TPC-C: a customer orders 1 to 10 units each of several items. */
const newOrder = (sizes: Sizes): Request => {
  const district = randomBelow(sizes.districts)
  const warehouse = district % sizes.warehouses
  const customer = district * sizes.customersPerDistrict + randomBelow(sizes.customersPerDistrict)
  // Each line takes its item from its own range, so the items of an order ascend. All orders then lock their
  // rows of `stock` in the same sequence, and PostgreSQL has no deadlocks.
  const itemsPerRange = sizes.items / sizes.linesPerOrder
  const lines = Array.from({ length: sizes.linesPerOrder }, (_, line) => ({
    i: line * itemsPerRange + randomBelow(itemsPerRange),
    quantity: 1 + randomBelow(10)
  }))
  return {
    path: "NewOrder",
    payload: { w: warehouse, d: district, c: customer, lines },
    isCorrect: (answer) => (answer as Api.Receipt).total === computeTotal(customer, lines)
  }
}

/** Reads one account by its primary key. */
const pointRead = (sizes: Sizes): Request => {
  const aid = randomBelow(sizes.accounts)
  return { path: `Account?aid=${aid}`, isCorrect: (answer) => (answer as Api.Account).aid === aid }
}

/** Reads 50 consecutive accounts. That number is the `LIMIT` of the query `Accounts` on both sides. */
const fiftyRows = (sizes: Sizes): Request => {
  const from = randomBelow(sizes.accounts - 50)
  const isCorrect = (answer: unknown) => {
    const rows = answer as ReadonlyArray<Api.Account>
    return rows.length === 50 && rows.every(({ aid }, offset) => aid === from + offset)
  }
  return { path: `Accounts?from=${from}`, isCorrect }
}

/** Inserts a row, and schedules a background job in the same transaction. The answer is the row's id. */
const signUp = (): Request => ({
  path: "Signup",
  payload: { email: `u${randomBelow(1e9)}@example.com` },
  isCorrect: Number.isInteger
})

/** The function that makes a random request, by the name under which the operation is reported. */
const requestMakers = {
  transfer,
  "keyed transfer": keyedTransfer,
  "new-order": newOrder,
  "point read": pointRead,
  "50 rows": fiftyRows,
  job: signUp
}

/** What we expect of the ratio of effect-raft's figure to that of a baseline. A lower ratio is better. */
export interface Target {
  /** The _budget_. The report says in how many runs the ratio was higher. */
  readonly atMost: number
  /** The ratio that we hope for. Nothing is checked against it. */
  readonly aim: number
}

/** A number of clients that repeat one operation. Each sends its next request when it has an answer. */
export interface Load {
  readonly case: { readonly operation: keyof typeof requestMakers; readonly clients: number }
  /** For the CPU time of one operation, divided by PostgreSQL's. */
  readonly target: Target
  /** If present, PostgreSQL also runs the operation as a stored function, and this is the target for that. */
  readonly storedTarget?: Target
}

export const loads: ReadonlyArray<Load> = [
  {
    case: { operation: "transfer", clients: 64 },
    target: { atMost: 0.6, aim: 0.35 },
    storedTarget: { atMost: 1.1, aim: 0.7 }
  },
  { case: { operation: "keyed transfer", clients: 64 }, target: { atMost: 0.6, aim: 0.4 } },
  {
    case: { operation: "new-order", clients: 64 },
    target: { atMost: 0.5, aim: 0.3 },
    storedTarget: { atMost: 1.3, aim: 0.9 }
  },
  { case: { operation: "point read", clients: 64 }, target: { atMost: 1, aim: 0.7 } },
  { case: { operation: "50 rows", clients: 64 }, target: { atMost: 1.2, aim: 0.8 } },
  { case: { operation: "job", clients: 64 }, target: { atMost: 0.4, aim: 0.2 } },
  { case: { operation: "transfer", clients: 1 }, target: { atMost: 2.4, aim: 1.3 } },
  { case: { operation: "point read", clients: 1 }, target: { atMost: 2.4, aim: 1.3 } }
]

/** The case of {@link measureRestart}. Its target is for the time of a restart, divided by PostgreSQL's. */
export const restart = { case: { operation: "restart" }, target: { atMost: 2.4, aim: 1.3 } }

/**
 * The first segment of a request's path. Both sides serve `/bench`. Only PostgreSQL's side has `/stored`,
 * where it calls stored functions.
 */
export type Routes = "bench" | "stored"

/**
 * Sends a request to the process whose turn it is, and checks the answer. A wrong answer is a defect, which
 * ends the benchmark. Writes are counted in `stack.writes`, for {@link audit}.
 */
const send = (
  stack: Stack.Stack,
  turn: number,
  routes: Routes,
  { headers, isCorrect, path, payload }: Request
) => {
  const isWrite = payload !== undefined
  return Effect.matchEffect(Stack.appForTurn(stack, turn).call(`/${routes}/${path}`, payload, headers), {
    onFailure: (error) => {
      if (isWrite) stack.writes.failed++
      return Effect.fail(error)
    },
    onSuccess: (answer) => {
      if (isWrite) stack.writes.acknowledged++
      return isCorrect(answer)
        ? Effect.void
        : Effect.die(new Error(`${stack.name} answered ${path} wrongly: ${JSON.stringify(answer)}`))
    }
  })
}

/**
 * How long to wait after the last answer before reading the CPU time. PostgreSQL's standbys and our followers
 * may still be doing their share of the work, which must count too.
 */
const settleMillis = 150

/**
 * Measures one round of a load. `serverCpuMicrosPerOp` is the CPU time of all servers of the stack, divided
 * by the operations that have succeeded. Fails if none has.
 */
export const measure = Effect.fnUntraced(function* (
  stack: Stack.Stack,
  routes: Routes,
  { clients, operation }: Load["case"],
  seconds: number
) {
  const countJobsRun = Stack.sumProbes(stack, "jobsRun")
  const jobsBefore = yield* countJobsRun
  const usageBefore = ProcessUsage.ofAll(stack.pids())
  const startMillis = performance.now()

  let sent = 0
  // The count of `ClosedLoop` leaves out the answers that arrive after `seconds`. Their CPU time is measured
  // here, so we need a count that includes them.
  let succeeded = 0
  const sendNext = (client: number) => {
    // If there are several clients, each stays with one process. A single client takes the processes in turn.
    const turn = clients === 1 ? sent : client
    sent++
    const request = requestMakers[operation](stack.sizes)
    return Effect.map(send(stack, turn, routes, request), () => {
      succeeded++
    })
  }
  const load = ClosedLoop.run({ clients, seconds, warmUpSeconds: 0, operation: sendNext })
  // The load ends only when each client has its last answer, so a server that hangs would block it forever.
  const failIfOverdue = Effect.delay(
    Waiting.limit(`the last answers of ${stack.name}`, Effect.never),
    seconds * 1000
  )
  const result = yield* Effect.raceFirst(load, failIfOverdue)
  const { failed, p50Millis, p99Millis } = ClosedLoop.figuresOf(result)
  if (succeeded === 0)
    return yield* new BenchFailed({ message: `Each ${operation} of ${stack.name} has failed` })

  // A signup is answered without waiting for its job, but the job is a part of the measured work.
  if (operation === "job") {
    yield* Waiting.until(
      `the jobs of ${stack.name}`,
      Effect.map(countJobsRun, (count) => count - jobsBefore >= succeeded)
    )
  }
  const perSecond = (1000 * succeeded) / (performance.now() - startMillis)

  yield* Effect.sleep(settleMillis)
  const cpuMicros = ProcessUsage.ofAll(stack.pids()).cpuMicros - usageBefore.cpuMicros
  return {
    serverCpuMicrosPerOp: cpuMicros / succeeded,
    perSecond,
    // If all answers have arrived after `seconds`, `ClosedLoop` has recorded no latency.
    ...(result.operations > 0 && { p50Millis, p99Millis }),
    succeeded,
    failed
  }
})

/**
 * Stops all servers cleanly, and measures the time from starting them again to the first acknowledged write.
 */
export const measureRestart = Effect.fnUntraced(function* (stack: Stack.Stack) {
  yield* Waiting.limit(`${stack.name} to stop`, stack.stop)
  const startMillis = performance.now()
  const tryWrite = Effect.isSuccess(Effect.suspend(() => send(stack, 0, "bench", transfer(stack.sizes))))
  const timeFirstWrite = Effect.map(
    Waiting.until(`a write of ${stack.name}`, tryWrite),
    () => performance.now() - startMillis
  )
  // Try while the servers start, because a write may succeed before the last of them is up.
  const [restartMillis] = yield* Effect.all([timeFirstWrite, stack.start], { concurrency: "unbounded" })
  yield* Stack.awaitReady(stack)
  return { restartMillis }
})

/**
 * Checks that a stack has really done the work that was measured. It fails unless:
 *
 * - a retry with the same idempotency key gets the same reply,
 * - the sums of the tables agree with each other, and
 * - the tables have as many writes as were acknowledged, plus at most as many as have failed.
 */
export const audit = Effect.fnUntraced(function* (stack: Stack.Stack) {
  // Send one transfer to two processes. It must be applied once, so it counts as one write.
  const { headers, payload } = keyedTransfer(stack.sizes)
  const firstReply = yield* Stack.appForTurn(stack, 0).call("/bench/Transfer", payload, headers)
  const retryReply = yield* Stack.appForTurn(stack, 1).call("/bench/Transfer", payload, headers)
  if (firstReply !== retryReply)
    return yield* new BenchFailed({ message: `${stack.name} has answered a retry with a different reply` })
  stack.writes.acknowledged++

  const { acknowledged, failed } = stack.writes
  const { balanced, writes } = (yield* Stack.appForTurn(stack, 0).call("/bench/Audit")) as Api.Audit
  if (balanced !== 1)
    return yield* new BenchFailed({ message: `The sums in the tables of ${stack.name} differ` })
  // A write that has failed for its client may still have taken effect.
  if (writes < acknowledged || writes > acknowledged + failed) {
    return yield* new BenchFailed({
      message: `${stack.name} has ${writes} writes, but ${acknowledged} were acknowledged and ${failed} failed`
    })
  }
})
