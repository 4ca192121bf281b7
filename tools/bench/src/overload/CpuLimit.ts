/**
 * Limits each server to a share of a core, as the CPU limit of a container does: a process that has used up
 * its share is stopped until it has earned more. Without a limit, a load generator on the same machine could
 * not offer three times the capacity.
 *
 * It runs in a thread of its own, so that a busy load generator does not lengthen the stops.
 */
import * as Effect from "effect/Effect"
import * as Threads from "node:worker_threads"
import * as ProcessUsage from "../cluster/ProcessUsage.ts"

interface Limit {
  readonly pids: ReadonlyArray<number>
  readonly shareOfCore: number
}

/** Linux counts CPU time in steps of this length. */
const tickMillis = 10

/** The most CPU time that a process can save up or owe. */
const maxBalanceMillis = 20

/**
 * A smaller share must not mean longer stops, which would look like lost heartbeats. A container's stops are
 * about this long.
 */
const maxStopMillis = 80

const limitForever = ({ pids, shareOfCore }: Limit) => {
  const cpuMillisOf = (pid: number) => ProcessUsage.of(pid).cpuMicros / 1000
  const accounts = pids.map((pid) => ({ pid, usedMillis: cpuMillisOf(pid), balanceMillis: 0 }))
  const maxDebtMillis = Math.min(maxBalanceMillis, shareOfCore * maxStopMillis)
  let previousMillis = performance.now()
  setInterval(() => {
    const earnedMillis = shareOfCore * (performance.now() - previousMillis)
    previousMillis = performance.now()
    for (const account of accounts) {
      const usedMillis = cpuMillisOf(account.pid)
      const balanceMillis = account.balanceMillis + earnedMillis - (usedMillis - account.usedMillis)
      if (balanceMillis < 0 !== account.balanceMillis < 0)
        process.kill(account.pid, balanceMillis < 0 ? "SIGSTOP" : "SIGCONT")
      account.usedMillis = usedMillis
      account.balanceMillis = Math.max(-maxDebtMillis, Math.min(maxBalanceMillis, balanceMillis))
    }
  }, tickMillis)
}

/** The limit ends with the scope, and may leave a process stopped. */
export const start = (pids: ReadonlyArray<number>, shareOfCore: number) =>
  Effect.acquireRelease(
    Effect.sync(() => new Threads.Worker(import.meta.filename, { workerData: { pids, shareOfCore } })),
    (thread) => Effect.promise(() => thread.terminate())
  )

if (import.meta.main) limitForever(Threads.workerData as Limit)
