/**
 * What a server would tell about a cluster of five under load, two minutes long: two elections, of which the
 * last one was after a crash.
 */
import type { Frame, Hello, Note } from "../../src/internal/Contract.ts"

export const startMillis = 1_700_000_000_000
const stepMillis = 500
const endMillis = startMillis + 132_000
const transferredMillis = startMillis + 43_000
const killedMillis = startMillis + 120_000

const ids = ["n1", "n2", "n3", "n4", "n5"] as const
const writeBoundsMillis = Array.from({ length: 14 }, (_, at) => 0.25 * 2 ** at)

export const hello: Hello = {
  clusterName: "shop",
  machine: "effect-raft/kv/KvMachine",
  clusterId: "5e",
  servedBy: null,
  hasFaults: true,
  group: null,
  hasWorkflows: false,
  isReadOnly: false,
  role: null,
  members: ids.map((id, at) => ({ id, url: `http://127.0.0.1:${7101 + at}/`, membership: "voter" })),
  writeBoundsMillis
}

export const notes: ReadonlyArray<Note> = [
  { _tag: "Elected", atMillis: startMillis - 60_000, node: "n1", term: 5, withoutLeaderMillis: 0 },
  { _tag: "Elected", atMillis: transferredMillis, node: "n4", term: 6, withoutLeaderMillis: 0 },
  { _tag: "Fault", atMillis: killedMillis, fault: { _tag: "Kill", node: "n4" } },
  { _tag: "Down", atMillis: killedMillis + 2, node: "n4" },
  { _tag: "Elected", atMillis: killedMillis + 43, node: "n2", term: 7, withoutLeaderMillis: 41 }
]

/** A number from 0 to 1 that looks random, and is the same in each run. */
const noise = (at: number): number => {
  const value = Math.sin(at * 12.9898) * 43_758.5453
  return value - Math.floor(value)
}

const firstIndex = 40_000
const entriesAt = (atMillis: number): number => firstIndex + Math.round(8.4 * (atMillis - startMillis))

const writesIn = (atMillis: number): number => {
  const count = 4_200 + 250 * Math.sin(atMillis / 9_000) + 450 * (noise(atMillis / stepMillis) - 0.5)
  return Math.round(atMillis === killedMillis + stepMillis ? 0.4 * count : count)
}

/** The part of the writes in each bucket of the histogram: most take about a millisecond. */
const usual = [0.01, 0.12, 0.62, 0.22, 0.025, 0.005]
const afterCrash = [0.01, 0.1, 0.6, 0.22, 0.02, 0.01, 0, 0.01, 0.03]

const pairs = ids.flatMap((one) => ids.flatMap((other) => (one === other ? [] : [[one, other] as const])))

const nodeOf = (id: (typeof ids)[number], atMillis: number, last: number): Frame["nodes"][number] => {
  const isDown = id === "n4" && atMillis > killedMillis
  const [leader, term] =
    atMillis > killedMillis
      ? (["n2", 7] as const)
      : atMillis > transferredMillis
        ? (["n4", 6] as const)
        : (["n1", 5] as const)
  const end = isDown ? entriesAt(killedMillis) : id === "n5" ? last - 3_120 : last
  return {
    id,
    state: isDown ? "down" : "up",
    role: isDown || id === leader ? "Leader" : "Follower",
    term: isDown ? 6 : term,
    leader: isDown ? "n4" : leader,
    commit: end - 200,
    applied: end - 210,
    durable: end,
    last: end,
    base: 0,
    terms: [
      [5, 1],
      [6, entriesAt(transferredMillis)],
      ...(term === 7 && !isDown ? [[7, entriesAt(killedMillis) + 1] as const] : [])
    ]
  }
}

const passedOn = (from: string, to: string, millis: number): Record<string, number> => {
  if (from === "n2") return { AppendEntries: millis }
  return to === "n2" ? { AppendEntriesAccepted: millis } : {}
}

/** Two minutes of frames, in order. */
export const frames: ReadonlyArray<Frame> = (() => {
  const made: Array<Frame> = []
  let writes = writeBoundsMillis.map(() => 0)
  let last = firstIndex
  for (let atMillis = startMillis; atMillis <= endMillis; atMillis += stepMillis) {
    const count = writesIn(atMillis)
    const parts = atMillis === killedMillis + stepMillis ? afterCrash : usual
    writes = writes.map(
      (sum, at) => sum + Math.round(count * (parts[at] ?? 0) * (0.9 + 0.2 * noise(atMillis + at)))
    )
    last += count
    const isLater = atMillis > killedMillis
    made.push({
      atMillis,
      nodes: ids.map((id) => nodeOf(id, atMillis, last)),
      keys: 128_204,
      writes,
      links: pairs.map(([from, to]) => ({
        link: [from, to],
        passed: !isLater || from === "n4" || to === "n4" ? {} : passedOn(from, to, atMillis - killedMillis)
      })),
      cut: []
    })
  }
  return made
})()
