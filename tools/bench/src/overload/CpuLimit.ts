/**
 * Limits each server of the overload benchmark to a share of one core, as a container's CPU limit does.
 * Without a limit, callers on the same host could not offer three times as much as the servers can answer.
 *
 * Each process has a _balance_ of CPU time, which grows by its share of the time that passes, and shrinks by
 * the CPU time that it uses. The process is stopped with SIGSTOP when its balance becomes negative, and
 * resumed with SIGCONT when it has paid off that debt.
 *
 * The limiter runs in a worker thread, so that busy callers on the main thread can't delay a SIGCONT. This
 * file is also that thread's entry point.
 */
import * as Effect from "effect/Effect"
import * as Threads from "node:worker_threads"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"

interface Limit {
  readonly pids: ReadonlyArray<number>
  readonly shareOfCore: number
}

/** How often the balances are updated. Linux reports CPU time in steps of this length. */
const tickMillis = 10

/** The most CPU time that a process can save up or owe. */
const maxBalanceMillis = 20

/**
 * The longest time that a process needs to pay off its debt, which is about as long as a container is
 * stopped. Without this cap, a smaller share would mean longer stops, which would look like lost heartbeats
 * to the other servers.
 */
const maxStopMillis = 80

const limitForever = ({ pids, shareOfCore }: Limit) => {
  const cpuMillisOf = (pid: number) => ProcessUsage.of(pid).cpuMicros / 1000
  // `usedMillis` is the total CPU time that the process had used at the previous tick.
  const accounts = pids.map((pid) => ({ pid, usedMillis: cpuMillisOf(pid), balanceMillis: 0 }))
  const maxDebtMillis = Math.min(maxBalanceMillis, shareOfCore * maxStopMillis)
  let previousMillis = performance.now()
  setInterval(() => {
    const earnedMillis = shareOfCore * (performance.now() - previousMillis)
    previousMillis = performance.now()
    for (const account of accounts) {
      const usedMillis = cpuMillisOf(account.pid)
      const balanceMillis = account.balanceMillis + earnedMillis - (usedMillis - account.usedMillis)
      const wasInDebt = account.balanceMillis < 0
      const isInDebt = balanceMillis < 0
      if (isInDebt !== wasInDebt) process.kill(account.pid, isInDebt ? "SIGSTOP" : "SIGCONT")
      account.usedMillis = usedMillis
      account.balanceMillis = Math.max(-maxDebtMillis, Math.min(maxBalanceMillis, balanceMillis))
    }
  }, tickMillis)
}

/**
 * Limits each of the processes until the scope closes. A process that is stopped at that moment stays
 * stopped.
 */
export const start = (pids: ReadonlyArray<number>, shareOfCore: number) =>
  Effect.acquireRelease(
    Effect.sync(() => new Threads.Worker(import.meta.filename, { workerData: { pids, shareOfCore } })),
    (thread) => Effect.promise(() => thread.terminate())
  )

// This is true only in the worker thread.
if (import.meta.main) limitForever(Threads.workerData as Limit)
