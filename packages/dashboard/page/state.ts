/** What the server has told, as signals. */
import type * as Contract from "@effect-raft/dashboard/internal/Contract"
import { batch, computed, signal } from "@preact/signals"
import { problem } from "./actions.ts"
import * as Frames from "./frames.ts"
import { relative } from "./request.ts"
import * as Squares from "./squares.ts"

export const hello = signal<Contract.Hello | undefined>(undefined)
/** The newest frame. */
export const frame = signal<Contract.Frame | undefined>(undefined)
/** The frames of the last two minutes. */
export const frames = signal<ReadonlyArray<Contract.Frame>>([])
/** In the order of their time. */
export const notes = signal<ReadonlyArray<Contract.Note>>([])
/** The part of the logs that is visible. */
export const extent = signal<Squares.Extent>({ first: 0, size: 1 })
/** Whether the server has ended, or cannot be reached. */
export const isLost = signal(false)

const maxNotes = 200

const onFrame = (next: Contract.Frame): void =>
  batch(() => {
    isLost.value = false
    frame.value = next
    frames.value = Frames.keep(frames.value, next)
    extent.value = Squares.extentOf(next.nodes, figures.value.writesPerSecond, extent.value.size)
  })

const onNote = (note: Contract.Note): void => {
  // After a reconnection the server may repeat notes. The leader knows more about its election than the node
  // that has noted it first.
  const others = notes.value.filter(
    (other) =>
      other.atMillis !== note.atMillis &&
      !(other._tag === "Elected" && note._tag === "Elected" && other.term === note.term)
  )
  notes.value = [...others, note].toSorted((one, other) => one.atMillis - other.atMillis).slice(-maxNotes)
}

/** The cluster of which the page tells. */
let clusterId: string | null = null

const onHello = (next: Contract.Hello): void => {
  // Another cluster has this address now. Nothing of the old one is true of it.
  if (clusterId !== null && next.clusterId !== null && next.clusterId !== clusterId) location.reload()
  clusterId ??= next.clusterId
  // What went wrong before the connection was lost no longer matters.
  if (isLost.value) problem.value = ""
  hello.value = next
}

type Events = typeof Contract.Event
const eventsPath: typeof Contract.eventsPath = "/events"
const retryMillis = 1_000
/**
 * The server sends a frame in every second. After a pause of a computer or a network, a dead connection can
 * look like a quiet one.
 */
const silenceMillis = 5_000

let source: EventSource | undefined
let retry: ReturnType<typeof setTimeout> | undefined

const close = (): void => {
  clearTimeout(retry)
  source?.close()
}

/** Connects again after this time, unless it is called again before. */
const connectAfter = (millis: number): void => {
  clearTimeout(retry)
  retry = setTimeout(() => {
    isLost.value = true
    connect()
  }, millis)
}

const connect = (): void => {
  close()
  const events = new EventSource(relative(eventsPath))
  source = events
  connectAfter(silenceMillis)
  const on = <Name extends keyof Events>(name: Name, handle: (data: Events[Name]["Type"]) => void) =>
    events.addEventListener(name, ({ data }: MessageEvent<string>) => handle(JSON.parse(data) as never))
  on("hello", onHello)
  on("frame", (next) => {
    connectAfter(silenceMillis)
    onFrame(next)
  })
  on("note", onNote)
  events.addEventListener("error", () => {
    isLost.value = true
    // The browser connects again by itself, unless the answer was an error.
    if (events.readyState === EventSource.CLOSED) connectAfter(retryMillis)
  })
}

/**
 * Listens while the page is visible: a browser allows only six connections to a server, for all of its tabs.
 */
export const listen = (): void => {
  const update = (): void => {
    if (document.hidden) close()
    else connect()
  }
  document.addEventListener("visibilitychange", update)
  update()
}

/** How long ago a time of the server was. */
export const ageOf = (atMillis: number): number => (frame.value?.atMillis ?? atMillis) - atMillis

const figureMillis = 3_000

/** Figures of the last seconds. */
export const figures = computed(() => {
  const to = frame.value
  const from = to === undefined ? undefined : Frames.before(frames.value, to, figureMillis)
  if (to === undefined || from === undefined) return { writesPerSecond: 0, p50Millis: null, p99Millis: null }
  const bounds = hello.value?.writeBoundsMillis ?? []
  return {
    writesPerSecond: Frames.writesPerSecond(from, to),
    p50Millis: Frames.durationMillis(from, to, bounds, 0.5),
    p99Millis: Frames.durationMillis(from, to, bounds, 0.99)
  }
})
