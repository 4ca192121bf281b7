/**
 * The story: a cluster loses its leader without losing a write. This file knows nothing about sockets, files
 * or processes.
 *
 * It never retries a write or a read: a call waits until there is a leader, and a write is applied exactly
 * once even if the leader changes. It has no cleanup code either, because every node belongs to the story's
 * Scope.
 */
import { Kv } from "@effect-raft/kv/Kv"
import { Bytes, Clock, Console, Data, Effect, Option, Schedule } from "effect"
import { Cluster, type RunningNode } from "./Cluster.ts"

export type Entries = ReadonlyMap<string, Uint8Array>

class CheckFailed extends Data.TaggedError("CheckFailed")<{ readonly message: string }> {}

export const tell = Effect.fnUntraced(function* (entries: Entries) {
  const nodes = yield* Effect.all([start("n1"), start("n2"), start("n3")], { concurrency: "unbounded" })
  yield* awaitLeader(nodes)
  // Any node accepts calls, so write through one node and read from another.
  yield* write(nodes[1], entries)
  yield* check(nodes[2], entries)

  // Look for the leader again, because there may have been another election in the meantime.
  const leader = yield* awaitLeader(nodes)
  const survivors = nodes.filter((node) => node !== leader)
  yield* leader.kill
  const killedMillis = yield* Clock.currentTimeMillis
  yield* narrate("kill", `${leader.id}, the leader, is dead`)

  // Two of three nodes are a majority, so they elect a leader and accept writes.
  const successor = yield* awaitLeader(survivors)
  const missed: Entries = new Map([
    [`missed-by/${leader.id}`, new TextEncoder().encode("written while it was down")]
  ])
  yield* write(successor, missed)
  const failoverMillis = (yield* Clock.currentTimeMillis) - killedMillis
  yield* narrate("", `${failoverMillis} ms after the kill`)

  // The old leader replays its log, and the new leader sends it the entries it missed.
  const restarted = yield* start(leader.id)
  const allEntries = new Map([...entries, ...missed])
  for (const node of [...survivors, restarted]) yield* check(node, allEntries)
}, Effect.scoped)

const narrate = (step: string, text: string) => Console.log(`${step.padEnd(7)} ${text}`)

const start = Effect.fnUntraced(function* (id: RunningNode["id"]) {
  const node = yield* Cluster.use((cluster) => cluster.start(id))
  yield* narrate("start", `${id} runs in ${node.location}`)
  return node
})

/**
 * Waits for a leader in the highest term. A leader of an earlier term has not yet heard that it was replaced.
 */
const awaitLeader = Effect.fnUntraced(
  function* (nodes: ReadonlyArray<RunningNode>) {
    const statuses = yield* Effect.forEach(nodes, (node) => node.status)
    const term = Math.max(...statuses.map((status) => status.term))
    const leaderIndex = statuses.findIndex((status) => status.role === "Leader" && status.term === term)
    const leader = nodes[leaderIndex]
    // The retry below polls on this failure, so the user sees its message only once the minute is over.
    if (leader === undefined)
      return yield* new CheckFailed({ message: "No leader was elected within a minute" })
    yield* narrate("leader", `${leader.id} leads in term ${term}`)
    return leader
  },
  Effect.retry(Schedule.spaced("20 millis").pipe(Schedule.upTo({ duration: "1 minute" })))
)

const write = (node: RunningNode, entries: Entries) =>
  Effect.gen(function* () {
    const kv = yield* Kv
    for (const [key, value] of entries) {
      yield* kv.put(key, value)
      yield* narrate("write", `${key} = ${show(value)}, through ${node.id}`)
    }
  }).pipe(Effect.provide(node.kv))

/** Reads are linearizable, so each must see every acknowledged write on the first attempt, on any node. */
const check = (node: RunningNode, entries: Entries) =>
  Effect.gen(function* () {
    const kv = yield* Kv
    for (const [key, value] of entries) {
      const found = Option.getOrUndefined(yield* kv.get(key))?.value
      if (found !== undefined && Bytes.Equivalence(found, value)) continue
      const actual = found === undefined ? "nothing" : show(found)
      return yield* new CheckFailed({
        message: `${node.id} has ${actual} for ${key}; expected ${show(value)}`
      })
    }
    yield* narrate("read", `${node.id} has ${entries.size} of ${entries.size} keys as written`)
  }).pipe(Effect.provide(node.kv))

const maxShownBytes = 60

/** Formats bytes as quoted text, truncated to fit on a line. */
export const show = (bytes: Uint8Array) => {
  const quoted = JSON.stringify(new TextDecoder().decode(bytes.subarray(0, maxShownBytes)))
  return bytes.length > maxShownBytes ? `${quoted}… (${bytes.length} bytes)` : quoted
}
