/**
 * Sets the quota of the store, and warns before it is reached.
 *
 * All nodes must refuse the same writes, so the quota is part of the replicated state. The setting of a node only says what that node
 * proposes while it is the leader.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { KvMachine, KvView } from "../KvMachine.ts"
import { headerBytes } from "./store/RecordFormat.ts"

type KvRaft = (typeof KvMachine.Raft)["Service"]

const everySecond = Schedule.spaced("1 second")

const usageOf = (raft: KvRaft) =>
  Effect.map(
    raft.readStale((view) => view.usage()),
    ({ value }) => value
  )

/** Keeps the quota of the cluster at `bytes` while this node is the leader. Ends with the node. */
export const enforce = (raft: KvRaft, bytes: number): Effect.Effect<void> => {
  const whileLeader = Effect.gen(function* () {
    const { quotaBytes } = yield* usageOf(raft)
    if (quotaBytes === bytes) return
    yield* raft.propose({ _tag: "SetQuota", bytes })
    yield* Effect.logInfo(
      `Changed the quota of the store from ${inMebibytes(quotaBytes)} to ${inMebibytes(bytes)}`
    )
  }).pipe(
    Effect.catch(({ message }) => Effect.logWarning(`The quota of the store is not set yet: ${message}`)),
    Effect.repeat(everySecond)
  )
  return raft.changes.pipe(
    Stream.map(({ role }) => role === "Leader"),
    Stream.changes,
    Stream.switchMap((isLeader) => (isLeader ? Stream.fromEffect(whileLeader) : Stream.empty)),
    Stream.runDrain,
    // The node logs why it has failed.
    Effect.ignore,
    Effect.annotateLogs({ fiber: "quota" })
  )
}

/** The percentages of the quota at which a node warns. */
const thresholds = [80, 95, 100]

/** A warning is repeated only after the usage was so many percentage points below its threshold. */
const hysteresis = 5

/** Logs a warning when the store passes a threshold. Ends with the node. */
export const warn = (raft: KvRaft): Effect.Effect<void> =>
  Effect.suspend(() => {
    let warned = 0
    const check = ({ bytes, quotaBytes }: ReturnType<KvView["usage"]>) => {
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
    return usageOf(raft).pipe(
      Effect.flatMap(check),
      Effect.repeat(everySecond),
      // A read of the node's own state fails only when the node has stopped.
      Effect.ignore,
      Effect.annotateLogs({ fiber: "quota" })
    )
  })

const inMebibytes = (bytes: number): string => `${Number((bytes / 1024 ** 2).toFixed(2))} MiB`
