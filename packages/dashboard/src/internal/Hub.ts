/**
 * The _hub_ combines what all nodes say about themselves into one _picture_ of the cluster, which `Events`
 * sends to the open pages. It runs in the server of those pages, and only while it is needed. That server is
 * a node, or a _gateway_: a process that has started the nodes, such as `effect-raft up`.
 *
 * Each node streams _reports_ of its own state (see `Report.ts`), and the hub keeps the last one of each. By
 * comparing reports, it also adds to the _notes_, the list of recent events that the page shows.
 *
 * If the reports of a node fail or stop, the picture keeps showing its last one, and the hub reconnects after
 * a second.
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

/** A node whose reports the hub reads. */
export interface ReportSource {
  readonly id: string
  /** `null` for the node in this process, and for one whose URL is not known yet. */
  readonly url: string | null
  /** Emits at least one report per second. The hub runs this stream again after it has ended or failed. */
  readonly reports: Stream.Stream<Report, { readonly message: string }>
}

export interface Options {
  /** The fields of `Hello` that describe this server, and so do not come from reports. */
  readonly about: Pick<
    Hello,
    "hasFaults" | "hasFixedLinks" | "group" | "hasWorkflows" | "isReadOnly" | "servedBy"
  >
  readonly notes: Notes
  /** The nodes of the cluster. The hub runs this effect every second, because the members can change. */
  readonly sources: Effect.Effect<ReadonlyArray<ReportSource>>
  /** What a gateway knows about the nodes' processes (see `GatewayOptions`). Absent in a node. */
  readonly processes?: {
    /** `undefined` if the process runs, or its state is not known. */
    readonly stateOf: (id: string) => "starting" | "paused" | "down" | undefined
    readonly cut: () => ReadonlyArray<Link>
    readonly isSampleLoadOn?: (() => boolean) | undefined
  }
}

/** What a page shows. */
export interface Picture {
  /** `Events` adds the client's role to `hello`, and the time to `frame`. */
  readonly hello: Omit<Hello, "role">
  readonly frame: Omit<Frame, "atMillis">
}

export interface Hub {
  readonly notes: Notes
  /** The cluster as it is known now. */
  readonly picture: () => Picture
}

/** A node that has sent no report for this long counts as not answering. */
const maxSilenceMillis = 2_500

/** The pause before the hub reconnects to a node, and between two checks for changed members. */
const retryInterval = "1 second"

/** How long a new hub waits to hear from all nodes, so that its first picture is usually complete. */
const maxStartupWaitMillis = 1_000

/** The hub's contact with one node. */
interface Contact {
  /**
   * - `connecting`: the first attempt has brought neither a report nor a failure yet.
   * - `up`: reports are arriving.
   * - `down`: the node has reported earlier, but has stopped doing so.
   * - `unknown`: the node has never reported, and at least one attempt has failed.
   */
  readonly state: "connecting" | "up" | "down" | "unknown"
  /** The node's last report. */
  readonly report: Report | undefined
}

/** Starts a hub, which reads the reports of the nodes until the Scope closes. */
export const make = Effect.fnUntraced(function* ({ about, notes, processes, sources }: Options) {
  /** One entry for each of the current `sources`, by node id. */
  const contacts = new Map<string, Contact>()
  const totals = makeTotals()
  /** Opens once no node in `contacts` is `connecting` any more. */
  const allTried = Latch.makeUnsafe()

  const setContact = (id: string, contact: Contact) => {
    contacts.set(id, contact)
    if (Array.from(contacts.values()).every(({ state }) => state !== "connecting")) allTried.openUnsafe()
  }

  const onReport = (id: string, report: Report) => {
    const previous = contacts.get(id)
    if (previous?.state === "down") notes.add({ _tag: "Up", node: id })
    if (previous?.report !== undefined) {
      totals.add(previous.report, report)
      // A report does not say that a snapshot was installed. We infer it if the node's log now begins after
      // the point where it ended before.
      const { base } = report.node
      if (base > previous.report.node.last) notes.add({ _tag: "Snapshot", node: id, index: base })
    }
    // Take only the leader's notes: it alone knows when it was elected, and which membership is the latest.
    if (report.node.role === "Leader") notes.merge(notesInOwnTime(report, notes.nowMillis()))
    setContact(id, { state: "up", report })
  }

  /** Called each time that a node's stream of reports has ended, failed or timed out. */
  const onReportsLost = (id: string, reason: string) => {
    const previous = contacts.get(id)
    if (previous?.state === "up") notes.add({ _tag: "Down", node: id })
    setContact(id, { state: previous?.report === undefined ? "unknown" : "down", report: previous?.report })
    // Log only the first of a series of failures. A gateway logs none, because it knows what has happened to
    // each process, and its terminal already shows that.
    const isFirstFailure = previous?.state === "up" || previous?.state === "connecting"
    if (!isFirstFailure || processes !== undefined) return Effect.void
    return Effect.logInfo(
      `The dashboard is not receiving reports from ${id}: ${ErrorText.escape(reason)}. Nodes must be able to reach each other's HTTP URLs`
    )
  }

  /** Reads the reports of one node, and reconnects whenever they stop. It never ends. */
  const watchNode = ({ id, reports }: ReportSource) =>
    reports.pipe(
      Stream.timeoutOrElse({ duration: maxSilenceMillis, orElse: () => failWithSilence }),
      Stream.runForEach((report) => Effect.sync(() => onReport(id, report))),
      Effect.match({ onFailure: ({ message }) => message, onSuccess: () => "it has stopped" }),
      Effect.flatMap((reason) => onReportsLost(id, reason)),
      Effect.repeat(Schedule.spaced(retryInterval)),
      Effect.annotateLogs({ fiber: `reports of ${id}` })
    )

  /** The fibers that run `watchNode`, by `watcherKey`. */
  const watchers = yield* FiberMap.make<string>()

  /** Stops watching the nodes that have left `sources`, and starts watching the new ones. */
  const updateWatchers = Effect.gen(function* () {
    const current = yield* sources
    for (const [key] of watchers) {
      if (!current.some((source) => watcherKey(source) === key)) yield* FiberMap.remove(watchers, key)
    }
    for (const id of contacts.keys()) {
      if (!current.some((source) => source.id === id)) contacts.delete(id)
    }
    // All nodes are listed before a watcher starts, because one that reports at once would open `allTried`.
    for (const { id } of current) {
      if (!contacts.has(id)) contacts.set(id, { state: "connecting", report: undefined })
    }
    for (const source of current) {
      yield* FiberMap.run(watchers, watcherKey(source), watchNode(source), { onlyIfMissing: true })
    }
  })

  /** The state of a node as the page shows it. What a gateway knows about the process takes precedence. */
  const shownStateOf = (id: string): NodeFrame["state"] => {
    const processState = processes?.stateOf(id)
    if (processState !== undefined) return processState
    const state = contacts.get(id)?.state
    if (state === "up") return "up"
    // In a gateway, the process is running at this point, however silent it is. If it were shown as `down`,
    // the page would offer to start it instead of killing it.
    return state === "down" && processes === undefined ? "down" : "unknown"
  }

  const picture = (): Picture => {
    // Facts about the whole cluster come from the most up-to-date node.
    const newest = Array.from(contacts.values()).toSorted(byProgress).at(-1)?.report
    // The status of the state machines is an exception, because only the leader knows the failing jobs.
    const leaderReport = Array.from(contacts.values()).find(
      ({ report, state }) =>
        state === "up" && report?.node.role === "Leader" && report.node.term === newest?.node.term
    )?.report
    const members = newest?.members ?? []
    // Show both the members that the hub does not watch yet, and the watched nodes that are not members.
    const ids = Array.from(new Set([...contacts.keys(), ...members.map(({ id }) => id)])).toSorted(byName)
    const nodes = ids.map((id) => {
      const reported = contacts.get(id)?.report?.node ?? placeholderFor(id)
      return { ...reported, state: shownStateOf(id) }
    })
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
        nodes: nodes.map((node) => (node.role === "Leader" ? nodes.reduce(advanceLeader, node) : node)),
        ...(newest && { machines: (leaderReport ?? newest).machines }),
        keys: newest?.keys ?? null,
        writes: totals.writes(),
        links: totals.links(),
        cut: processes?.cut() ?? [],
        ...(processes?.isSampleLoadOn && { isSampleLoadOn: processes.isSampleLoadOn() })
      }
    }
  }

  yield* updateWatchers.pipe(
    Effect.repeat(Schedule.spaced(retryInterval)),
    Effect.annotateLogs({ fiber: "members on the dashboard" }),
    Effect.forkScoped({ startImmediately: true })
  )
  yield* Effect.timeoutOption(allTried.await, maxStartupWaitMillis)
  return { notes, picture } satisfies Hub
})

const failWithSilence = Stream.fail({ message: `no answer for ${maxSilenceMillis} ms` })

/** The key includes the URL, so that a node's watcher is replaced when its URL changes. */
const watcherKey = ({ id, url }: ReportSource): string => `${id} ${url ?? ""}`

/**
 * The notes of a report that has just arrived, with their times converted from the reporting node's clock to
 * this server's, which now shows `nowMillis`.
 */
const notesInOwnTime = (report: Report, nowMillis: number): Report["notes"] => {
  const offsetMillis = nowMillis - (report.atMillis ?? nowMillis)
  return report.notes.map((note) => ({ ...note, atMillis: note.atMillis + offsetMillis }))
}

/** Sorts node ids so that `n10` comes after `n9`. */
const byName = (one: string, other: string): number => one.localeCompare(other, "en", { numeric: true })

/**
 * Sorts the most up-to-date node last: one that is up, then by term, and then by commit index. Nodes that are
 * down still take part, so that the page keeps showing the last known state while no node answers.
 */
const byProgress = (one: Contact, other: Contact): number =>
  Number(one.state === "up") - Number(other.state === "up") ||
  (one.report?.node.term ?? -1) - (other.report?.node.term ?? -1) ||
  (one.report?.node.commit ?? -1) - (other.report?.node.commit ?? -1)

/**
 * Raises a leader's `last` and `commit` to what the report of a follower proves.
 *
 * Nodes report at different moments, so a follower can seem to be ahead of its leader. But entries of the
 * leader's term come only from that leader, and so does the news that they are committed. The leader must
 * therefore be at least as far. Entries and commits of other terms prove nothing about this leader.
 */
const advanceLeader = (leader: NodeFrame, follower: NodeFrame): NodeFrame => {
  const [lastLogTerm, firstIndexOfTerm] = follower.terms.at(-1) ?? [0, 0]
  if (follower.term !== leader.term || lastLogTerm !== leader.term) return leader
  const isCommitOfEarlierTerm = follower.commit < firstIndexOfTerm
  return {
    ...leader,
    last: Math.max(leader.last, follower.last),
    commit: isCommitOfEarlierTerm ? leader.commit : Math.max(leader.commit, follower.commit)
  }
}

/** What the page shows for a node that has never reported. */
const placeholderFor = (id: string): NodeFrame => ({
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
 * Keeps the running totals of writes and messages for `Frame`. The counters in a report begin at 0 whenever
 * the node starts. So the totals add up only the growth from one report of a node to its next, and never
 * decrease, even if a node restarts.
 */
const makeTotals = () => {
  /** One count for each latency bucket, and a last one for the writes above all bounds. */
  const writes: Array<number> = [...writeBoundsSeconds, Infinity].map(() => 0)
  /** The messages on each link by tag. The key consists of the ids of the sender and the receiver. */
  const links = new Map<string, { readonly link: Link; readonly passed: Record<string, number> }>()

  const addWrites = (previous: Report, current: Report) => {
    for (const bucket of writes.keys()) {
      writes[bucket]! += growthOf(previous.writes[bucket] ?? 0, current.writes[bucket] ?? 0)
    }
  }

  const addMessages = (previous: Report, current: Report) => {
    const sender = current.node.id
    const sentBefore = new Map(Object.entries(previous.sent))
    for (const [receiver, countsByTag] of Object.entries(current.sent)) {
      const key = `${sender} ${receiver}`
      const total = links.get(key) ?? { link: [sender, receiver] as const, passed: {} }
      links.set(key, total)
      for (const [tag, count] of Object.entries(countsByTag)) {
        const growth = growthOf(sentBefore.get(receiver)?.[tag] ?? 0, count)
        if (growth > 0) total.passed[tag] = (total.passed[tag] ?? 0) + growth
      }
    }
  }

  return {
    /** Adds what a node has counted between two consecutive reports. */
    add: (previous: Report, current: Report) => {
      addWrites(previous, current)
      addMessages(previous, current)
    },
    writes: () => Array.from(writes),
    links: () => Array.from(links.values())
  }
}

/** How much a counter has grown. If it has fallen, its node has restarted, and has counted from 0 again. */
const growthOf = (previous: number, current: number): number =>
  current < previous ? current : current - previous
