/**
 * The reports of all nodes as one picture of the cluster. It asks the nodes only while a page is open.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import type { Frame, Hello, Link, NodeFrame } from "./Contract.ts"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { Notes } from "./Notes.ts"
import { type Report, writeBoundsSeconds } from "./Report.ts"

/** A node that can be asked. */
export interface Source {
  readonly id: string
  /** `null` for the node in this process. */
  readonly url: string | null
  /** Its reports; at least one in a second. */
  readonly reports: Stream.Stream<Report, { readonly message: string }>
}

export interface Options {
  readonly about: Pick<
    Hello,
    "hasFaults" | "hasFixedLinks" | "group" | "hasWorkflows" | "isReadOnly" | "servedBy"
  >
  readonly notes: Notes
  /** The nodes of the cluster. It is asked again every second, because the members can change. */
  readonly sources: Effect.Effect<ReadonlyArray<Source>>
  /** What only the process that started the nodes knows. */
  readonly processes?: {
    /** `undefined` if the process runs, or its state is not known. */
    readonly stateOf: (id: string) => "starting" | "paused" | "down" | undefined
    readonly cut: () => ReadonlyArray<Link>
    readonly isSampleLoadOn?: (() => boolean) | undefined
  }
}

/** What a page shows. */
export interface Picture {
  /** Without what differs from page to page. */
  readonly hello: Omit<Hello, "role">
  readonly frame: Omit<Frame, "atMillis">
}

export interface Hub {
  readonly notes: Notes
  /** The cluster as it is known now. */
  readonly picture: () => Picture
}

/** After this time without a report, a node does not answer. */
const silenceMillis = 2_500

/** The pause before a node is asked again, and before the hub looks for other members. */
const pause = "1 second"

/** The first picture waits at most this time for the reports of all nodes. */
const firstMillis = 1_000

interface Seen {
  readonly state: "asked" | "up" | "down" | "unknown"
  /** The last one. */
  readonly report: Report | undefined
}

/** Asks the nodes until the Scope closes. */
export const make = Effect.fnUntraced(function* ({ about, notes, processes, sources }: Options) {
  const seen = new Map<string, Seen>()
  const counts = makeCounts()
  const allKnown = Latch.makeUnsafe()

  const setSeen = (id: string, to: Seen) => {
    seen.set(id, to)
    if (Array.from(seen.values()).every(({ state }) => state !== "asked")) allKnown.openUnsafe()
  }

  const onReport = (id: string, report: Report) => {
    const before = seen.get(id)
    if (before?.state === "down") notes.add({ _tag: "Up", node: id })
    if (before?.report !== undefined) {
      counts.add(before.report, report)
      const { base } = report.node
      if (base > before.report.node.last) notes.add({ _tag: "Snapshot", node: id, index: base })
    }
    // Only the leader knows when it was elected, and which members are the last.
    if (report.node.role === "Leader") {
      const nowMillis = notes.nowMillis()
      const behindMillis = nowMillis - (report.atMillis ?? nowMillis)
      notes.merge(report.notes.map((note) => ({ ...note, atMillis: note.atMillis + behindMillis })))
    }
    setSeen(id, { state: "up", report })
  }

  const onSilence = (id: string, reason: string) => {
    const before = seen.get(id)
    if (before?.state === "up") notes.add({ _tag: "Down", node: id })
    setSeen(id, { state: before?.report === undefined ? "unknown" : "down", report: before?.report })
    const isNews = before?.state === "up" || before?.state === "asked"
    // The process that started the nodes knows better, and its terminal shows it.
    return isNews && processes === undefined
      ? Effect.logInfo(
          `The dashboard is not receiving reports from ${id}: ${ErrorText.escape(reason)}. Nodes must be able to reach each other's HTTP URLs`
        )
      : Effect.void
  }

  const watch = ({ id, reports }: Source) =>
    reports.pipe(
      Stream.timeoutOrElse({ duration: silenceMillis, orElse: () => silence }),
      Stream.runForEach((report) => Effect.sync(() => onReport(id, report))),
      Effect.match({ onFailure: ({ message }) => message, onSuccess: () => "it has stopped" }),
      Effect.flatMap((reason) => onSilence(id, reason)),
      Effect.repeat(Schedule.spaced(pause)),
      Effect.annotateLogs({ fiber: `reports of ${id}` })
    )

  const fibers = yield* FiberMap.make<string>()
  const watchMembers = Effect.gen(function* () {
    const wanted = yield* sources
    for (const [key] of fibers) {
      if (!wanted.some((source) => keyOf(source) === key)) yield* FiberMap.remove(fibers, key)
    }
    for (const id of seen.keys()) if (!wanted.some((source) => source.id === id)) seen.delete(id)
    for (const source of wanted) {
      if (!seen.has(source.id)) seen.set(source.id, { state: "asked", report: undefined })
      yield* FiberMap.run(fibers, keyOf(source), watch(source), { onlyIfMissing: true })
    }
  })
  yield* watchMembers.pipe(
    Effect.repeat(Schedule.spaced(pause)),
    Effect.annotateLogs({ fiber: "members on the dashboard" }),
    Effect.forkScoped({ startImmediately: true })
  )
  yield* Effect.timeoutOption(allKnown.await, firstMillis)

  const stateOf = (id: string): NodeFrame["state"] => {
    const ofProcess = processes?.stateOf(id)
    if (ofProcess !== undefined) return ofProcess
    const state = seen.get(id)?.state
    // A process that runs can be killed, but not started, however silent it is.
    return state === "up" || (state === "down" && processes === undefined) ? state : "unknown"
  }

  const picture = (): Picture => {
    const newest = Array.from(seen.values()).toSorted(byProgress).at(-1)?.report
    // Only the leader knows the failing jobs.
    const leader = Array.from(seen.values()).find(
      ({ report, state }) =>
        state === "up" && report?.node.role === "Leader" && report.node.term === newest?.node.term
    )?.report
    const members = newest?.members ?? []
    const ids = Array.from(new Set([...seen.keys(), ...members.map(({ id }) => id)])).toSorted(byName)
    const nodes = ids.map((id) => ({ ...(seen.get(id)?.report?.node ?? unseen(id)), state: stateOf(id) }))
    return {
      hello: {
        ...about,
        clusterName: newest?.clusterName ?? "",
        machine: newest?.machines.map(({ name }) => name).join(", ") ?? "",
        clusterId: newest?.clusterId ?? null,
        members: ids.map(
          (id) => members.find((member) => member.id === id) ?? { id, url: null, membership: "none" }
        ),
        writeBoundsMillis: writeBoundsSeconds.map((seconds) => seconds * 1_000)
      },
      frame: {
        nodes: nodes.map((node) => (node.role === "Leader" ? nodes.reduce(withEvidenceOf, node) : node)),
        ...(newest && { machines: (leader ?? newest).machines }),
        keys: newest?.keys ?? null,
        writes: counts.writes(),
        links: counts.links(),
        cut: processes?.cut() ?? [],
        ...(processes?.isSampleLoadOn && { isSampleLoadOn: processes.isSampleLoadOn() })
      }
    }
  }
  return { notes, picture } satisfies Hub
})

const silence = Stream.fail({ message: `no answer for ${silenceMillis} ms` })

const keyOf = ({ id, url }: Source): string => `${id} ${url ?? ""}`

/** `n10` comes after `n9`. */
const byName = (one: string, other: string): number => one.localeCompare(other, "en", { numeric: true })

/** The newest state of the cluster is last. While no node answers, the page shows what was known before. */
const byProgress = (one: Seen, other: Seen): number =>
  Number(one.state === "up") - Number(other.state === "up") ||
  (one.report?.node.term ?? -1) - (other.report?.node.term ?? -1) ||
  (one.report?.node.commit ?? -1) - (other.report?.node.commit ?? -1)

/**
 * Nodes report at different moments, so a follower can seem ahead of its leader. But it has the entries of
 * the leader's term, and their commit, only from that leader, which is therefore at least as far.
 */
const withEvidenceOf = (leader: NodeFrame, follower: NodeFrame): NodeFrame => {
  const [term, first] = follower.terms.at(-1) ?? [0, 0]
  if (follower.term !== leader.term || term !== leader.term) return leader
  return {
    ...leader,
    last: Math.max(leader.last, follower.last),
    commit: follower.commit < first ? leader.commit : Math.max(leader.commit, follower.commit)
  }
}

const unseen = (id: string): NodeFrame => ({
  id,
  state: "unknown",
  role: "Follower",
  term: 0,
  leader: null,
  commit: 0,
  applied: 0,
  durable: 0,
  last: 0,
  base: 0,
  terms: []
})

/**
 * Adds up what the nodes count. A node counts from its start, and the hub from the first report of each node.
 * So its numbers never decrease, also when a node starts again.
 */
const makeCounts = () => {
  const writes: Array<number> = [...writeBoundsSeconds, Infinity].map(() => 0)
  const links = new Map<string, { readonly link: Link; readonly passed: Record<string, number> }>()
  const since = (before: number, now: number) => (now < before ? now : now - before)
  return {
    add: (before: Report, { node, sent, writes: now }: Report) => {
      for (const at of writes.keys()) writes[at]! += since(before.writes[at] ?? 0, now[at] ?? 0)
      const sentBefore = new Map(Object.entries(before.sent))
      for (const [to, tags] of Object.entries(sent)) {
        const key = `${node.id} ${to}`
        const counted = links.get(key) ?? { link: [node.id, to] as const, passed: {} }
        links.set(key, counted)
        for (const [tag, count] of Object.entries(tags)) {
          const more = since(sentBefore.get(to)?.[tag] ?? 0, count)
          if (more > 0) counted.passed[tag] = (counted.passed[tag] ?? 0) + more
        }
      }
    },
    writes: () => Array.from(writes),
    links: () => Array.from(links.values())
  }
}
