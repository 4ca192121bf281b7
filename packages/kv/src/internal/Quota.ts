/**
 * Sets the quota of the store, and warns before it is reached.
 *
 * All nodes must refuse the same writes, so the quota is part of the replicated state. The setting of a node
 * only says what that node proposes while it is the leader.
 */
import type { MachineNode } from "@effect-raft/core/RaftNode"
import * as Effect from "effect/Effect"
import * as Function from "effect/Function"
import * as Schedule from "effect/Schedule"
import * as Semaphore from "effect/Semaphore"
import type { KvMachine } from "../KvMachine.ts"
import type { KvState } from "./machine/KvState.ts"
import { headerBytes } from "./store/RecordFormat.ts"

type Node = Pick<MachineNode<KvState, unknown>, "read">

const everySecond = Schedule.spaced("1 second")

const usageOf = (node: Node) => node.read((state) => state.usage(), { consistency: "stale" })

/**
 * Keeps the quota of the cluster at `bytes`. Run it on the leader. It uses the node, because the `KvMachine`
 * of the context may be a client of another cluster.
 */
export const enforce = (node: (typeof KvMachine.Node)["Service"], bytes: number): Effect.Effect<unknown> =>
  Effect.gen(function* () {
    const { quotaBytes } = yield* usageOf(node)
    if (quotaBytes === bytes) return
    // Setting a quota twice does no harm, so it needs no session.
    yield* node.methods.SetQuota({ bytes }, { exactlyOnce: false })
    yield* Effect.logInfo(
      `Changed the store's quota from ${inMebibytes(quotaBytes)} to ${inMebibytes(bytes)}`
    )
  }).pipe(
    Effect.catch(({ message }) => Effect.logWarning(`The store's quota has not been set yet: ${message}`)),
    Effect.repeat(everySecond)
  )

/** The percentages of the quota at which a node warns. */
const thresholds = [80, 95, 100]

/** A warning is repeated only after the usage was so many percentage points below its threshold. */
const hysteresis = 5

const warningLock = Function.memoize((_: Node) => Semaphore.makeUnsafe(1))

/**
 * Logs a warning when the store passes a threshold. Ends with the node. A process may build `Kv.layer`
 * several times on a node; one of them warns, and the next takes over when that one is released.
 */
export const warn = (node: Node): Effect.Effect<void> => warningLock(node).withPermit(watchUsage(node))

const watchUsage = (node: Node): Effect.Effect<void> =>
  Effect.suspend(() => {
    let warned = 0
    const check = ({ bytes, quotaBytes }: ReturnType<KvState["usage"]>) => {
      const isFull = quotaBytes - bytes <= headerBytes
      const percent = isFull ? 100 : Math.floor((100 * bytes) / quotaBytes)
      const passed = thresholds.findLast((threshold) => percent >= threshold) ?? 0
      if (percent < warned - hysteresis) warned = passed
      if (passed <= warned) return Effect.void
      warned = passed
      return Effect.logWarning(
        `The store ${isFull ? "is full: it uses all" : `uses ${percent}%`} of its quota of ${inMebibytes(quotaBytes)}. ` +
          "Writes and locks that do not fit are refused: delete keys, or raise the quota"
      )
    }
    return usageOf(node).pipe(
      Effect.flatMap(check),
      Effect.repeat(everySecond),
      // A read of the node's own state fails only when the node has stopped.
      Effect.ignore,
      Effect.annotateLogs({ fiber: "quota" })
    )
  })

const inMebibytes = (bytes: number): string => `${Number((bytes / 1024 ** 2).toFixed(2))} MiB`
