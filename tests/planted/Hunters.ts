/**
 * A pool of _hunters_: child processes that run the simulator to detect planted bugs (see README.md).
 * `planted.hunt.ts` uses the pool, and `hunter.ts` is the program of each process.
 *
 * A hunter carries out one _order_ at a time. If a bug kills the process, only that order fails, and a new
 * process takes its place.
 */
import { fork } from "node:child_process"
import type { ChildProcess } from "node:child_process"
import { availableParallelism } from "node:os"
import { fileURLToPath } from "node:url"
import type { Bug } from "./Bug.ts"
import type { Detection, Options } from "./Hunt.ts"

/** The message that tells a hunter what to simulate. */
export interface Order {
  /** The name of the bug to plant, or `undefined` to run the unchanged code. */
  readonly planted: string | undefined
  /** The name of the bug that selects what is simulated: the storage and the faults. */
  readonly aimedAt: string
  readonly options: Options
}

/** A hunter's answer to an order. It has `found` if the hunt has finished, and `error` if it has thrown. */
interface Answer {
  readonly found?: Detection | null
  readonly error?: string
}

export interface Hunters {
  /** Plants the bug, and returns the first run that fails, or `null` if all pass. */
  readonly hunt: (bug: Bug, options: Options) => Promise<Detection | null>
  /** Simulates the same runs as `hunt`, but without planting the bug. */
  readonly tryWithout: (bug: Bug, options: Options) => Promise<Detection | null>
  /** Kills the idle hunters at once, and each busy one when it has finished its order. */
  readonly close: () => void
}

/** Makes a pool that starts its processes on demand. */
export const make = (maxHunters: number = availableParallelism()): Hunters => {
  const idle: Array<ChildProcess> = []
  /** The orders that wait for a free hunter, oldest first. */
  const waiting: Array<(hunter: ChildProcess) => void> = []
  /** The number of hunters, idle or busy. */
  let hunterCount = 0
  let isClosed = false

  const take = (): Promise<ChildProcess> => {
    const idleHunter = idle.pop()
    if (idleHunter !== undefined) return Promise.resolve(idleHunter)
    if (hunterCount < maxHunters) return Promise.resolve(start())
    return new Promise((resolve) => waiting.push(resolve))
  }

  const start = (): ChildProcess => {
    hunterCount++
    // By default, the child process would inherit the Node.js flags of Vitest's worker.
    return fork(fileURLToPath(new URL("hunter.ts", import.meta.url)), { execArgv: [] })
  }

  /**
   * Passes a hunter to the next waiting order, or keeps it as idle. A hunter that has died is dropped, and a
   * waiting order gets a new one.
   */
  const giveBack = (hunter: ChildProcess): void => {
    if (isClosed) {
      hunter.kill()
      return
    }
    const isDead = hunter.exitCode !== null || hunter.signalCode !== null
    if (isDead) hunterCount--
    const resumeOrder = waiting.shift()
    if (resumeOrder !== undefined) resumeOrder(isDead ? start() : hunter)
    else if (!isDead) idle.push(hunter)
  }

  const send = async (order: Order): Promise<Detection | null> => {
    const hunter = await take()
    try {
      return await ask(hunter, order)
    } finally {
      giveBack(hunter)
    }
  }

  return {
    hunt: (bug, options) => send({ planted: bug.name, aimedAt: bug.name, options }),
    tryWithout: (bug, options) => send({ planted: undefined, aimedAt: bug.name, options }),
    close: () => {
      isClosed = true
      for (const hunter of idle) hunter.kill()
    }
  }
}

/** Sends an order and waits for the answer. Rejects if the hunter reports an error, or exits first. */
const ask = (hunter: ChildProcess, order: Order): Promise<Detection | null> =>
  new Promise((resolve, reject) => {
    const onExit = (code: number | null): void => {
      reject(new Error(`the hunter of "${order.aimedAt}" ended with code ${code}`))
    }
    hunter.once("exit", onExit)
    hunter.once("message", (answer) => {
      hunter.off("exit", onExit)
      const { error, found } = answer as Answer
      if (found === undefined) reject(new Error(error))
      else resolve(found)
    })
    hunter.send(order)
  })
