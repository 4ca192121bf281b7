/**
 * What the page shows, as signals, and what a reader can do: open something, let time pass, and change what
 * happens from any moment.
 */
import * as Recording from "./recording/Recording.ts"
import { restOf, type Section } from "./recording/ScriptRecording.ts"
import * as SimulatedRun from "./recording/SimulatedRun.ts"
import { batch, computed, effect, type ReadonlySignal, signal } from "@preact/signals"
import * as Address from "./Address.ts"
import * as Story from "./Story.ts"

// Written into the page by `tools/build/site.ts`.
declare const STORIES: ReadonlyArray<Story.Story>
declare const SCENARIOS: ReadonlyArray<Story.Story>
export const stories = STORIES
/** The scenarios of the tests, which can be played as well. */
const playable = [...stories, ...SCENARIOS]

const emptyRecording: Recording.Recording = { endMillis: 0, nodes: [], flights: [], partitions: [] }

/** The simulated cluster, unless the page shows a story. */
let run: SimulatedRun.SimulatedRun | undefined
let commands: ReadonlyArray<string> = []

/** What the page tells; `undefined` for a simulated cluster. */
const story = signal<Story.Story | undefined>(undefined)
/** The position of the story in `stories`; -1 for everything else. */
export const storyAt = computed(() => (story.value === undefined ? -1 : stories.indexOf(story.value)))
export const title = signal("")
export const sections = signal<ReadonlyArray<Section>>([])
export const recording = signal(emptyRecording)
export const atMillis = signal(0)
/** Whether the reader changes what happens, and so needs the buttons for it. */
export const isChanging = signal(false)
export const isPlaying = signal(false)
/** The number of frames in which time has passed. */
const frames = signal(0)
/** Where the player stops: at the end of a section, or nowhere. */
const stopMillis = signal(Infinity)

/** `last` if it has the same items. */
const keep = <Item>(last: ReadonlyArray<Item>, next: ReadonlyArray<Item>): ReadonlyArray<Item> =>
  last.length === next.length && last.every((item, at) => item === next[at]) ? last : next

let lastPicture = Recording.at(emptyRecording, 0)
/**
 * Each part is the same object until something happens to it, so that between two events a frame draws only
 * what moves.
 */
export const picture = computed(() => {
  const { apart, ...next } = Recording.at(recording.value, atMillis.value)
  const nodes = keep(lastPicture.nodes, next.nodes)
  const flights = keep(lastPicture.flights, next.flights)
  if (nodes !== lastPicture.nodes || flights !== lastPicture.flights || apart !== lastPicture.apart)
    lastPicture = { nodes, flights, apart }
  return lastPicture
})
export const nodes = computed(() => picture.value.nodes)
export const flights = computed(() => picture.value.flights)
export const apart = computed(() => picture.value.apart)

/**
 * A copy of `source` that is updated only in every sixth frame while the page plays. Parts with different
 * values of `turn` are then not drawn in the same frame, which would take too long.
 */
export const inTurn = <Value>(source: ReadonlySignal<Value>, turn: number): ReadonlySignal<Value> => {
  const shown = signal(source.peek())
  effect(() => {
    if (!isPlaying.value || frames.value % 6 === turn) shown.value = source.value
  })
  return shown
}

export const section = computed(() =>
  Math.max(
    0,
    sections.value.findLastIndex(({ fromMillis }) => fromMillis <= atMillis.value)
  )
)
/** Whether the address of the page could not be opened. */
export const isDamaged = signal(false)
export const isSimulated = computed(() => story.value === undefined)
/** Whether nothing is written to a disk by itself. */
export const hasSlowDisks = computed(() =>
  sections.value.some(({ commands }) => commands.some(({ line }) => /^cluster of .*slow disks/.test(line)))
)
/** Whether the simulated cluster differs from that of which the link was copied. */
export const isOtherRun = signal(false)

/** A simulated cluster stops here, because its recording needs about 30 MB a minute. */
const maxMillis = 300_000

/** Messages take a fraction of a second in a picture, and a few milliseconds in a real network. */
const slowness = 5

/** Throws if there is no such story, or if it or the run cannot be played. */
export const open = (address: Address.Address): void =>
  batch(() => {
    isDamaged.value = false
    isOtherRun.value = false
    isPlaying.value = false
    stopMillis.value = Infinity
    if (address._tag === "Run") {
      run = SimulatedRun.start(address.run)
      story.value = undefined
      title.value = "Try it yourself"
      sections.value = []
      isChanging.value = true
      run.runUntil(Math.min(maxMillis, address.atMillis))
      recording.value = run.recording
      isOtherRun.value =
        address.check !== undefined && address.check !== Address.checkOf(run.recording, address.atMillis)
    } else {
      const chosen = playable.find(({ name }) => name === address.name)
      if (chosen === undefined) throw new Error(`There is no story "${address.name}"`)
      run = undefined
      commands = address.commands
      story.value = chosen
      const played = Story.play(chosen, commands)
      title.value = played.title
      sections.value = played.sections
      recording.value = played.recording
      isChanging.value = commands.length > 0
    }
    atMillis.value = Math.min(address.atMillis ?? firstMillis(), recording.value.endMillis)
  })

/** The first step sets the scene, so a story begins where that step's text is true. */
const firstMillis = (): number => {
  const [first] = sections.value
  return first === undefined ? 0 : restOf(first)
}

/**
 * Opens what the address of the page names. If that is impossible, the page says so and shows the first
 * story.
 */
export const openLink = (fragment: string): void => {
  const address = Address.parse(fragment)
  if (address !== undefined && canOpen(address)) return
  open({ _tag: "Story", name: stories[0]!.name, commands: [] })
  isDamaged.value = fragment.length > 1
}

const canOpen = (address: Address.Address): boolean => {
  try {
    open(address)
    return true
  } catch {
    return false
  }
}

/** The address of what the page shows now. */
export const address = (): Address.Address =>
  run === undefined
    ? { _tag: "Story", name: story.value!.name, commands, atMillis: atMillis.value }
    : {
        _tag: "Run",
        run: run.run,
        atMillis: atMillis.value,
        check: Address.checkOf(run.recording, atMillis.value)
      }

const runUntil = (untilMillis: number): void => {
  if (run === undefined || untilMillis <= run.nowMillis) return
  run.runUntil(untilMillis)
  recording.value = run.recording
}

/** Shows another moment. A simulated cluster continues if it has not reached it. */
export const go = (toMillis: number): void =>
  batch(() => {
    runUntil(Math.min(maxMillis, toMillis))
    atMillis.value = Math.min(Math.max(0, toMillis), recording.value.endMillis)
  })

export const pause = (): void => {
  isPlaying.value = false
}

export const play = (untilMillis = Infinity): void => {
  stopMillis.value = untilMillis
  if (run === undefined && atMillis.value >= recording.value.endMillis) go(firstMillis())
  isPlaying.value = true
}

/** Lets time pass while the page plays. */
export const tick = (elapsedMillis: number): void => {
  if (!isPlaying.value) return
  const endMillis = run === undefined ? recording.value.endMillis : maxMillis
  const lastMillis = Math.min(stopMillis.value, endMillis)
  batch(() => {
    frames.value++
    go(Math.min(lastMillis, atMillis.value + elapsedMillis / slowness))
    if (atMillis.value >= lastMillis) pause()
  })
}

/** Plays a section of the story, and rests on its event. Readers who want no motion get there at once. */
export const showSection = (position: number): void => {
  const chosen = sections.value[position]
  if (chosen === undefined) return
  if (position === 0 || matchMedia("(prefers-reduced-motion: reduce)").matches) {
    pause()
    return go(restOf(chosen))
  }
  go(chosen.fromMillis)
  play(restOf(chosen))
}

/** Does something to a node now. What happened after this moment is forgotten. */
export const act = (action: Story.UserAction): void => {
  const wasPlaying = isPlaying.value
  if (
    run !== undefined &&
    action._tag !== "TimeOut" &&
    action._tag !== "Heartbeat" &&
    action._tag !== "Flush"
  ) {
    const now = Math.ceil(atMillis.value)
    if (now < run.nowMillis) {
      const { acts, ...rest } = run.run
      run = SimulatedRun.start({ ...rest, acts: acts.filter((known) => known.atMillis <= now) })
    }
    run.runUntil(now)
    run.act(action)
    recording.value = run.recording
    go(now)
    // After a reload the page shows the same run.
    remember()
    if (wasPlaying) play()
    return
  }
  const played = { title: title.value, sections: sections.value, recording: recording.value }
  const kept = Story.commandsUntil(played, atMillis.value)
  const from = Story.play(story.value!, kept).recording.endMillis
  // The browser's back button leads to the story as it was written.
  if (commands.length === 0) leave()
  show({
    _tag: "Story",
    name: story.value!.name,
    commands: [...kept, ...Story.toCommands(action)],
    atMillis: from
  })
  play()
}

/** Starts a simulated cluster. */
export const startOwnRun = (): void => {
  const seed = `${Math.floor(Math.random() * 1_000_000)}`
  leave()
  show({ _tag: "Run", run: { seed, settings: SimulatedRun.defaultSettings, acts: [] }, atMillis: 0 })
  play()
}

/** Writes what the page shows now into its address. */
export const remember = (): void => history.replaceState(null, "", Address.format(address()))

/** Lets the browser's back button lead to what the page shows now. */
const leave = (): void => {
  remember()
  history.pushState(null, "", location.hash)
}

/**
 * Opens something and writes it into the address of the page, so that the links to the stories lead away from
 * it.
 */
const show = (next: Address.Address): void => {
  history.replaceState(null, "", Address.format(next))
  open(next)
}
