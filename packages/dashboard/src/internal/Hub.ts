/**
 * The _hub_ combines what all nodes say about themselves into one _picture_ of the cluster (see
 * `Picture.ts`), which `Events` sends to the open pages. It runs in the server of those pages, and only while
 * it is needed. That server is a node, or a _gateway_: a process that has started the nodes, such as
 * `effect-raft up`.
 *
 * Each node streams _reports_ of its own state (see `Report.ts`), and the hub keeps the last one of each. By
 * comparing reports, it also adds to the _notes_, the list of recent events that the page shows.
 *
 * If the reports of a node fail or stop, the picture keeps showing its last one, and the hub reconnects after
 * a second.
 */
import { ErrorText } from "@effect-raft/core/unstable"
import * as Effect from "effect/Effect"
import * as FiberMap from "effect/FiberMap"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { Notes } from "./Notes.ts"
import { type Contact, type Picture, pictureOf, type Server } from "./Picture.ts"
import type { Report } from "./Report.ts"
import * as Totals from "./Totals.ts"

/** A node whose reports the hub reads. */
export interface ReportSource {
  readonly id: string
  /** `null` for the node in this process, and for one whose URL is not known yet. */
  readonly url: string | null
  /** Emits at least one report per second. The hub runs this stream again after it has ended or failed. */
  readonly reports: Stream.Stream<Report, { readonly message: string }>
}

export interface Options extends Server {
  readonly notes: Notes
  /** The nodes of the cluster. The hub runs this effect every second, because the members can change. */
  readonly sources: Effect.Effect<ReadonlyArray<ReportSource>>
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

/** Starts a hub, which reads the reports of the nodes until the Scope closes. */
export const make = Effect.fnUntraced(function* (options: Options) {
  const { notes, processes, sources } = options
  /** One entry for each of the current `sources`, by node id. */
  const contacts = new Map<string, Contact>()
  const totals = Totals.make()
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

  yield* updateWatchers.pipe(
    Effect.repeat(Schedule.spaced(retryInterval)),
    Effect.annotateLogs({ fiber: "members on the dashboard" }),
    Effect.forkScoped({ startImmediately: true })
  )
  yield* Effect.timeoutOption(allTried.await, maxStartupWaitMillis)
  return { notes, picture: () => pictureOf(contacts, totals, options) } satisfies Hub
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
