/** The operations that both sides run, their budgets, and how one round of them is measured and checked. */
import * as Effect from "effect/Effect"
import * as ClosedLoop from "../ClosedLoop.ts"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"
import { BenchFailed } from "../Scenario.ts"
import type * as Api from "./Api.ts"
import * as Stack from "./Stack.ts"
import { computeTotal, type Sizes } from "./Tables.ts"
import * as Waiting from "./Waiting.ts"

interface Request {
  readonly path: string
  /** Only a write has one. */
  readonly payload?: object
  readonly headers?: Api.KeyHeaders
  readonly isRight: (answer: unknown) => boolean
}

export const randomBelow = (limit: number): number => Math.floor(Math.random() * limit)

const transfer = (sizes: Sizes): Request => {
  const bid = randomBelow(sizes.branches)
  const tid = bid * sizes.tellersPerBranch + randomBelow(sizes.tellersPerBranch)
  const payload = { aid: randomBelow(sizes.accounts), bid, tid, delta: randomBelow(10_001) - 5000 }
  return { path: "Transfer", payload, isRight: Number.isInteger }
}

const users = 2000

const keyedTransfer = (sizes: Sizes): Request => ({
  ...transfer(sizes),
  headers: { user: `user-${randomBelow(users)}`, "idempotency-key": crypto.randomUUID() }
})

const newOrder = (sizes: Sizes): Request => {
  const d = randomBelow(sizes.districts)
  const c = d * sizes.customersPerDistrict + randomBelow(sizes.customersPerDistrict)
  // The items ascend, so that PostgreSQL has no deadlocks.
  const itemsPerLine = sizes.items / sizes.linesPerOrder
  const lines = Array.from({ length: sizes.linesPerOrder }, (_, line) => ({
    i: line * itemsPerLine + randomBelow(itemsPerLine),
    quantity: 1 + randomBelow(10)
  }))
  return {
    path: "NewOrder",
    payload: { w: d % sizes.warehouses, d, c, lines },
    isRight: (answer) => (answer as Api.Receipt).total === computeTotal(c, lines)
  }
}

const pointRead = (sizes: Sizes): Request => {
  const aid = randomBelow(sizes.accounts)
  return { path: `Account?aid=${aid}`, isRight: (answer) => (answer as Api.Account).aid === aid }
}

const fiftyRows = (sizes: Sizes): Request => {
  const from = randomBelow(sizes.accounts - 50)
  const isRight = (answer: unknown) => {
    const rows = answer as ReadonlyArray<Api.Account>
    return rows.length === 50 && rows.every(({ aid }, at) => aid === from + at)
  }
  return { path: `Accounts?from=${from}`, isRight }
}

const signUp = (): Request => ({
  path: "Signup",
  payload: { email: `u${randomBelow(1e9)}@example.com` },
  isRight: Number.isInteger
})

const requests = {
  transfer,
  "keyed transfer": keyedTransfer,
  "new-order": newOrder,
  "point read": pointRead,
  "50 rows": fiftyRows,
  job: signUp
}

/** Bounds for the ratio of our figure to that of the baseline. */
export interface Target {
  readonly atMost: number
  readonly aim: number
}

export interface Load {
  readonly case: { readonly operation: keyof typeof requests; readonly clients: number }
  readonly target: Target
  /** If present, PostgreSQL also runs the operation as a stored function. */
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

export const restart = { case: { operation: "restart" }, target: { atMost: 2.4, aim: 1.3 } }

export type Routes = "bench" | "stored"

/** Counts a write for the audit. A wrong answer is a defect, which ends the benchmark. */
const send = (
  stack: Stack.Stack,
  turn: number,
  routes: Routes,
  { headers, isRight, path, payload }: Request
) =>
  Effect.matchEffect(Stack.appOf(stack, turn).call(`/${routes}/${path}`, payload, headers), {
    onFailure: (error) => {
      if (payload !== undefined) stack.writes.failed++
      return Effect.fail(error)
    },
    onSuccess: (answer) => {
      if (payload !== undefined) stack.writes.acknowledged++
      return isRight(answer)
        ? Effect.void
        : Effect.die(new Error(`${stack.name} answered ${path} wrongly: ${JSON.stringify(answer)}`))
    }
  })

/** Standbys and followers finish their share of the work after the last answer. */
const settleMillis = 150

/**
 * One round of a load. The CPU time is that of all servers, divided by the operations that have succeeded.
 */
export const measure = Effect.fnUntraced(function* (
  stack: Stack.Stack,
  routes: Routes,
  { clients, operation }: Load["case"],
  seconds: number
) {
  const jobsRun = Stack.probeAll(stack, "jobsRun")
  const jobsBefore = yield* jobsRun
  const before = ProcessUsage.ofAll(stack.pids())
  const startMillis = performance.now()
  let turn = 0
  // `ClosedLoop` leaves out the answers that arrive after its end, but their CPU time counts here.
  let succeeded = 0
  const load = ClosedLoop.run({
    clients,
    seconds,
    warmUpSeconds: 0,
    operation: (client) =>
      Effect.map(
        send(stack, clients === 1 ? turn++ : client, routes, requests[operation](stack.sizes)),
        () => succeeded++
      )
  })
  const overdue = Effect.delay(
    Waiting.limit(`the last answers of ${stack.name}`, Effect.never),
    seconds * 1000
  )
  const result = yield* Effect.raceFirst(load, overdue)
  const { failed, p50Millis, p99Millis } = ClosedLoop.figuresOf(result)
  if (succeeded === 0)
    return yield* new BenchFailed({ message: `Each ${operation} of ${stack.name} has failed` })
  if (operation === "job") {
    yield* Waiting.until(
      `the jobs of ${stack.name}`,
      Effect.map(jobsRun, (count) => count - jobsBefore >= succeeded)
    )
  }
  const perSecond = (1000 * succeeded) / (performance.now() - startMillis)
  yield* Effect.sleep(settleMillis)
  const cpuMicros = ProcessUsage.ofAll(stack.pids()).cpuMicros - before.cpuMicros
  return {
    serverCpuMicrosPerOp: cpuMicros / succeeded,
    perSecond,
    ...(result.operations > 0 && { p50Millis, p99Millis }),
    succeeded,
    failed
  }
})

/** After a clean stop of all servers, the time from their start to the first acknowledged write. */
export const measureRestart = Effect.fnUntraced(function* (stack: Stack.Stack) {
  yield* Waiting.limit(`${stack.name} to stop`, stack.stop)
  const startMillis = performance.now()
  const hasWritten = Effect.isSuccess(Effect.suspend(() => send(stack, 0, "bench", transfer(stack.sizes))))
  const firstWrite = Effect.map(
    Waiting.until(`a write of ${stack.name}`, hasWritten),
    () => performance.now() - startMillis
  )
  const [restartMillis] = yield* Effect.all([firstWrite, stack.start], { concurrency: "unbounded" })
  yield* Stack.awaitReady(stack)
  return { restartMillis }
})

/**
 * Fails unless a retry with a key is applied once, the sums of the tables agree, and they have as many writes
 * as were acknowledged.
 */
export const audit = Effect.fnUntraced(function* (stack: Stack.Stack) {
  const retried = keyedTransfer(stack.sizes)
  const sendAgain = (turn: number) =>
    Stack.appOf(stack, turn).call("/bench/Transfer", retried.payload, retried.headers)
  if ((yield* sendAgain(0)) !== (yield* sendAgain(1)))
    return yield* new BenchFailed({ message: `${stack.name} has answered a retry with a different reply` })
  stack.writes.acknowledged++
  const { acknowledged, failed } = stack.writes
  const { balanced, writes } = (yield* Stack.appOf(stack, 0).call("/bench/Audit")) as Api.Audit
  if (balanced !== 1)
    return yield* new BenchFailed({ message: `The sums in the tables of ${stack.name} differ` })
  if (writes < acknowledged || writes > acknowledged + failed) {
    return yield* new BenchFailed({
      message: `${stack.name} has ${writes} writes, but ${acknowledged} were acknowledged and ${failed} failed`
    })
  }
})
