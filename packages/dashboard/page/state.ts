/**
 * Listens to the server's event stream, and keeps what it reports about the cluster in signals, from which
 * the components render. The stream has three kinds of events, which `Contract.ts` defines:
 *
 * - A _hello_ describes the cluster, its members, and what the user may do. It comes first, and again when it
 *   has changed.
 * - A _frame_ is the state of all nodes at one moment. Frames come at least once a second.
 * - A _note_ records something that has happened, such as an election or a node going down.
 *
 * If the connection breaks or falls silent, {@link isLost} becomes true and the page keeps reconnecting. The
 * other signals keep their last values meanwhile.
 */
import type * as Contract from "@effect-raft/dashboard/internal/Contract"
import { batch, computed, signal } from "@preact/signals"
import * as Frames from "./frames.ts"
import { relative } from "./paths.ts"
import * as Squares from "./squares.ts"

/** The newest hello; `undefined` until the first one arrives. */
export const hello = signal<Contract.Hello | undefined>(undefined)
/** The newest frame; `undefined` until the first one arrives. */
export const frame = signal<Contract.Frame | undefined>(undefined)
/** A sample of the frames of the last two minutes, oldest first. It may lack the newest frame. */
export const frames = signal<ReadonlyArray<Contract.Frame>>([])
/** The most recent notes, oldest first. */
export const notes = signal<ReadonlyArray<Contract.Note>>([])
/** The range of log indexes that the picture of the logs shows. It is adjusted with each frame. */
export const extent = signal<Squares.Extent>({ first: 0, size: 1 })
/** Whether the server has stopped or cannot be reached. The next frame resets it. */
export const isLost = signal(false)

/** The period over which {@link figures} are measured. */
const figuresWindowMillis = 3_000

/** The recent write rate and commit latencies. The latencies are `null` if no write was measured. */
export const figures = computed(() => {
  const to = frame.value
  const from = to === undefined ? undefined : Frames.frameBefore(frames.value, to, figuresWindowMillis)
  if (to === undefined || from === undefined) return { writesPerSecond: 0, p50Millis: null, p99Millis: null }
  const histogramBounds = hello.value?.writeBoundsMillis ?? []
  return {
    writesPerSecond: Frames.writesPerSecond(from, to),
    p50Millis: Frames.latencyQuantileMillis(from, to, histogramBounds, 0.5),
    p99Millis: Frames.latencyQuantileMillis(from, to, histogramBounds, 0.99)
  }
})

/**
 * How many milliseconds ago a time on the server's clock was. The time of the newest frame serves as "now",
 * because the browser's clock may differ from the server's. Returns 0 before the first frame.
 */
export const ageOf = (atMillis: number): number => (frame.value?.atMillis ?? atMillis) - atMillis

// --- The connection ---

/**
 * Starts to listen. The page is connected only while it is visible, because a browser allows only six
 * connections to a server across all its tabs, and each event stream occupies one of them.
 */
export const listen = (): void => {
  const followVisibility = (): void => {
    if (document.hidden) disconnect()
    else connect()
  }
  document.addEventListener("visibilitychange", followVisibility)
  followVisibility()
}

type Events = typeof Contract.Event
/** Importing the constant would pull the contract's Schemas into the page. The type keeps this copy equal. */
const eventsPath: typeof Contract.eventsPath = "/events"

/** The pause before reconnecting, after the server has answered with an error. */
const retryMillis = 1_000
/**
 * How long the stream may go without a frame before the page reconnects. After the computer has slept or the
 * network was interrupted, a connection can be dead without the browser reporting an error.
 */
const maxSilenceMillis = 5_000

/** The most recently opened connection. */
let source: EventSource | undefined
/** The timer that {@link reconnectAfter} has set last. Each frame replaces it. */
let reconnectTimer: ReturnType<typeof setTimeout> | undefined

/** Opens a new connection in place of the previous one. */
const connect = (): void => {
  disconnect()
  const events = new EventSource(relative(eventsPath))
  source = events
  reconnectAfter(maxSilenceMillis)

  const on = <Name extends keyof Events>(name: Name, handle: (data: Events[Name]["Type"]) => void) =>
    events.addEventListener(name, ({ data }: MessageEvent<string>) => handle(JSON.parse(data) as never))
  on("hello", onHello)
  on("frame", (next) => {
    reconnectAfter(maxSilenceMillis)
    onFrame(next)
  })
  on("note", onNote)
  events.addEventListener("error", () => {
    isLost.value = true
    // After a network error, the browser reconnects by itself. After an error response, it closes the stream
    // for good, so the page has to open a new one.
    if (events.readyState === EventSource.CLOSED) reconnectAfter(retryMillis)
  })
}

const disconnect = (): void => {
  clearTimeout(reconnectTimer)
  source?.close()
}

/** After `millis`, gives the connection up as lost and opens a new one. A later call cancels this one. */
const reconnectAfter = (millis: number): void => {
  clearTimeout(reconnectTimer)
  reconnectTimer = setTimeout(() => {
    isLost.value = true
    connect()
  }, millis)
}

// --- The events ---

/** The id of the cluster that the page shows. The first hello that has an id sets it for good. */
let clusterId: string | null = null

const onHello = (next: Contract.Hello): void => {
  // If another cluster has taken over this address, nothing that the page has collected is true any more.
  const isAnotherCluster = clusterId !== null && next.clusterId !== null && next.clusterId !== clusterId
  if (isAnotherCluster) location.reload()
  clusterId ??= next.clusterId
  hello.value = next
}

const onFrame = (next: Contract.Frame): void =>
  batch(() => {
    isLost.value = false
    frame.value = next
    frames.value = Frames.framesToKeep(frames.value, next)
    // This comes last, because `figures` is computed from the two signals above.
    extent.value = Squares.extentOf(next.nodes, figures.value.writesPerSecond, extent.value.size)
  })

/** As many as the server keeps. */
const maxNotes = 200

/** Inserts a note by its time, since notes can arrive out of order. It replaces a note of the same event. */
const onNote = (note: Contract.Note): void => {
  const others = notes.value.filter((other) => !isSameEvent(other, note))
  notes.value = [...others, note].toSorted((one, other) => one.atMillis - other.atMillis).slice(-maxNotes)
}

/**
 * An event can be reported twice for two reasons:
 *
 * - The server may repeat its notes after a reconnection. A note's time is its id.
 * - A node notes an election as it has seen it, and later passes on the leader's note of the same election.
 *   The leader's note is better, because a node that was cut off does not know how long there was no leader.
 */
const isSameEvent = (one: Contract.Note, other: Contract.Note): boolean =>
  one.atMillis === other.atMillis ||
  (one._tag === "Elected" && other._tag === "Elected" && one.term === other.term)
