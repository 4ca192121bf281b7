/**
 * Warns when a handler of the state machine, or a step of a snapshot, restore or digest, blocks the event loop for a fifth
 * of the election timeout. No heartbeat is sent or received meanwhile, so longer blocks cause elections.
 */
import { type Instance, lastHandler, type Machine, type Restoration } from "../model/Machine.ts"

/** The least time between two warnings about the same step. */
const quietMillis = 60_000

/** Runs `step`. The warning has the name of the handler that it has called, or else `name`. */
type Timer = <A>(name: string, step: () => A) => A

export interface SlowSteps {
  readonly time: Timer
  /** Like `time`, for a step that has run, and whose caller reads the clock anyway. */
  readonly check: (name: string, beganMillis: number, endMillis: number) => void
}

export const make = (options: {
  readonly electionTimeoutMillis: number
  readonly nowMillis: () => number
  readonly warn: (message: string) => void
}): SlowSteps => {
  const { electionTimeoutMillis, nowMillis } = options
  const warnedAtMillis = new Map<string, number>()
  const report = (name: string, millis: number): void => {
    if (nowMillis() - (warnedAtMillis.get(name) ?? -Infinity) < quietMillis) return
    warnedAtMillis.set(name, nowMillis())
    options.warn(
      `${name} blocked the event loop for ${Math.round(millis)} ms. Blocks near the election timeout ` +
        `(${electionTimeoutMillis} ms) cause elections: do less work in it, or raise electionTimeout`
    )
  }
  /** The end of the last slow step. A step that contains it is not blamed for that time again. */
  let blamedUntilMillis = -Infinity
  const check: SlowSteps["check"] = (name, beganMillis, endMillis) => {
    const millis = endMillis - Math.max(beganMillis, blamedUntilMillis)
    if (5 * millis >= electionTimeoutMillis) {
      blamedUntilMillis = endMillis
      report(lastHandler.name === undefined ? name : `${lastHandler.machine}: ${lastHandler.name}`, millis)
    }
    lastHandler.name = undefined
  }
  const time: Timer = (name, step) => {
    lastHandler.name = undefined
    const beganMillis = nowMillis()
    try {
      return step()
    } finally {
      check(name, beganMillis, nowMillis())
    }
  }
  return { time, check }
}

/** The machine, with every call into its copies timed, except for `apply`, which the applier times. */
export const timed = (machine: Machine, timeAny: Timer): Machine => {
  const { migrations } = machine
  const time: Timer = (name, step) => timeAny(`${machine.name}: ${name}`, step)
  return {
    ...machine,
    make: () => timedInstance(machine.make(), time),
    migrations: migrations && {
      ...migrations,
      run: (state, scripts, meta) => time("a migration", () => migrations.run(state, scripts, meta))
    }
  }
}

const timedInstance = (instance: Instance, time: Timer): Instance => {
  const { digest, restore, snapshot, subscribe, upgrade } = instance
  return {
    ...instance,
    upgrade: (from, to) => time(`the upgrade to version ${to}`, () => upgrade(from, to)),
    snapshot: () => timedChunks(time("a snapshot step", snapshot), time),
    restore: (origin) => timedRestoration(restore(origin), time),
    digest: () => {
      const steps = time("a digest step", digest)
      return () => time("a digest step", steps)
    },
    subscribe: (request, onReady) => {
      const subscription = time("a stream", () => subscribe(request, onReady))
      const next = () => subscription.next()
      return { next: () => time("an item of a stream", next), close: () => subscription.close() }
    }
  }
}

const timedChunks = (chunks: Iterable<Uint8Array>, time: Timer): Iterable<Uint8Array> => ({
  [Symbol.iterator]: () => {
    const iterator = chunks[Symbol.iterator]()
    return {
      next: () => time("a snapshot step", () => iterator.next()),
      return: () => iterator.return?.() ?? { done: true, value: undefined }
    }
  }
})

const timedRestoration = (restoration: Restoration, time: Timer): Restoration => ({
  add: (chunk) => time("a restore step", () => restoration.add(chunk)),
  step: () => time("a restore step", () => restoration.step?.() ?? false),
  finish: () => time("a restore step", () => restoration.finish())
})
