/**
 * The state of the learn page, as signals, and the operations that the reader can perform on it. The
 * components read the signals and call the operations, and so do the browser tests.
 *
 * The page shows one of two things:
 *
 * - A _story_ is a script of paragraphs and cluster commands (see `Story.ts`). It is run to its end as soon
 *   as it is opened. A _section_ is one paragraph together with its commands.
 * - A _simulation_ ("Try it yourself") is a cluster with real timers on a simulated network. It runs only as
 *   far as the reader has watched.
 *
 * Both produce a _recording_, from which the cluster can be drawn at any time. The page is a player for that
 * recording, and `atMillis` is its position. Unless stated otherwise, times are those of the recording, and
 * not real time.
 */
import * as Recording from "./recording/Recording.ts"
import { restingMillisOf, type Section } from "./recording/ScriptRecording.ts"
import * as SimulatedRun from "./recording/SimulatedRun.ts"
import { batch, computed, effect, type ReadonlySignal, signal } from "@preact/signals"
import * as Address from "./Address.ts"
import * as Story from "./Story.ts"

// The bundler replaces these two names with the scripts (see `tools/build/site.ts`).
declare const STORIES: ReadonlyArray<Story.Story>
declare const SCENARIOS: ReadonlyArray<Story.Story>

/** The stories in the page's navigation, in order. */
export const stories = STORIES
/** Every script that a link can open: the stories, and the scenarios of the scripted tests. */
const playable = [...stories, ...SCENARIOS]

/** A simulation stops after this time, because its recording needs about 30 MB a minute. */
const maxSimulationMillis = 300_000

/** The player is this many times slower than real time, so that the eye can follow a message. */
const slowdown = 5

const emptyRecording: Recording.Recording = { endMillis: 0, nodes: [], flights: [], partitions: [] }

// --- What is open ---

/** The open simulation, or `undefined` while the page shows a story. */
let simulation: SimulatedRun.SimulatedRun | undefined
/** The commands that replace the story's own once the reader has changed it. Empty for an unchanged story. */
let changedCommands: ReadonlyArray<string> = []

/** The open story, or `undefined` while the page shows a simulation. */
const story = signal<Story.Story | undefined>(undefined)
export const isSimulated = computed(() => story.value === undefined)
/** The index of the open story in `stories`. It is -1 for a simulation and for a test's scenario. */
export const storyIndex = computed(() => (story.value === undefined ? -1 : stories.indexOf(story.value)))
export const title = signal("")
/** The sections of the open story. A simulation has none. */
export const sections = signal<ReadonlyArray<Section>>([])
export const recording = signal(emptyRecording)
/** Whether the story's cluster has slow disks, which finish a write only when a command tells them to. */
export const hasSlowDisks = computed(() =>
  sections.value.some(({ commands }) => commands.some(({ line }) => /^cluster of .*slow disks/.test(line)))
)
/** Whether the page shows the buttons with which the reader changes what happens. */
export const isChanging = signal(false)
/** Whether the link could not be opened, so that the page shows the first story instead. */
export const isLinkDamaged = signal(false)
/** Whether the simulation went differently here than where its link was copied (see `Address.checksumOf`). */
export const isLinkFromOtherVersion = signal(false)

// --- The position of the player, and what is visible there ---

/** The time that the page shows. */
export const atMillis = signal(0)
export const isPlaying = signal(false)
/** The time at which the player pauses by itself: the end of the section that it plays, or `Infinity`. */
const stopMillis = signal(Infinity)
/** The number of animation frames that have been played. */
const frameCount = signal(0)

/** The index of the section that contains the current time, or 0 if there is none. */
export const sectionIndex = computed(() => {
  const index = sections.value.findLastIndex(({ fromMillis }) => fromMillis <= atMillis.value)
  return Math.max(0, index)
})

/** Returns the previous array if the next one has the same items, and otherwise the next one. */
const reuseIfEqual = <Item>(previous: ReadonlyArray<Item>, next: ReadonlyArray<Item>): ReadonlyArray<Item> =>
  previous.length === next.length && previous.every((item, index) => item === next[index]) ? previous : next

/** The latest value of `picture`, with which the next one is compared. */
let lastPicture = Recording.at(emptyRecording, 0)

/**
 * The cluster at the current time. The time changes in every frame, but the cluster changes far less often.
 * The picture and each of its parts therefore stay the same object until their contents change, so that the
 * components that read them don't render again in between.
 */
export const picture = computed(() => {
  const next = Recording.at(recording.value, atMillis.value)
  const nodes = reuseIfEqual(lastPicture.nodes, next.nodes)
  const flights = reuseIfEqual(lastPicture.flights, next.flights)
  const { apart } = next
  if (nodes !== lastPicture.nodes || flights !== lastPicture.flights || apart !== lastPicture.apart)
    lastPicture = { nodes, flights, apart }
  return lastPicture
})
export const nodes = computed(() => picture.value.nodes)
/** The messages that are in transit. */
export const flights = computed(() => picture.value.flights)
/** The nodes that are cut off from the rest. They can still reach each other. */
export const apart = computed(() => picture.value.apart)

/**
 * Rendering these three parts of the page in one frame would take too long. So while the page plays, each
 * part is updated only once in a cycle of frames, in the frame that is given here.
 */
const updateFrames = { logs: 0, buttons: 2, timeline: 4 }
const framesPerCycle = 6

/**
 * Returns a copy of `source` for one part of the page. While the page plays, the copy is updated only in that
 * part's frame of each cycle. While the page is paused, it is updated at once.
 */
export const staggered = <Value>(
  source: ReadonlySignal<Value>,
  part: keyof typeof updateFrames
): ReadonlySignal<Value> => {
  const copy = signal(source.peek())
  effect(() => {
    if (!isPlaying.value || frameCount.value % framesPerCycle === updateFrames[part])
      copy.value = source.value
  })
  return copy
}

// --- Opening a story or a simulation ---

/**
 * Opens what the fragment of a URL names. An empty fragment opens the first story. So does a fragment that
 * cannot be opened, and then the page also shows a warning.
 */
export const openLink = (fragment: string): void => {
  const address = Address.parse(fragment)
  if (address !== undefined && tryOpen(address)) return
  open({ _tag: "Story", name: stories[0]!.name, commands: [] })
  // A lone "#" counts as empty.
  isLinkDamaged.value = fragment.length > 1
}

/** Like {@link open}, but returns whether it succeeded instead of throwing. */
const tryOpen = (address: Address.Address): boolean => {
  try {
    open(address)
    return true
  } catch {
    return false
  }
}

/**
 * Opens a story or a simulation, paused at the address's time. Throws if there is no such story, or if the
 * story or the simulation fails to run.
 */
export const open = (address: Address.Address): void =>
  batch(() => {
    isLinkDamaged.value = false
    isLinkFromOtherVersion.value = false
    isPlaying.value = false
    stopMillis.value = Infinity
    if (address._tag === "Run") openSimulation(address)
    else openStory(address)
    atMillis.value = Math.min(address.atMillis ?? openingMillis(), recording.value.endMillis)
  })

const openSimulation = (address: Address.RunAddress): void => {
  simulation = SimulatedRun.start(address.run)
  story.value = undefined
  title.value = "Try it yourself"
  sections.value = []
  isChanging.value = true
  simulation.runUntil(Math.min(maxSimulationMillis, address.atMillis))
  recording.value = simulation.recording
  isLinkFromOtherVersion.value =
    address.check !== undefined &&
    address.check !== Address.checksumOf(simulation.recording, address.atMillis)
}

const openStory = (address: Address.StoryAddress): void => {
  const chosen = playable.find(({ name }) => name === address.name)
  if (chosen === undefined) throw new Error(`There is no story "${address.name}"`)
  simulation = undefined
  changedCommands = address.commands
  story.value = chosen
  const played = Story.play(chosen, changedCommands)
  title.value = played.title
  sections.value = played.sections
  recording.value = played.recording
  isChanging.value = changedCommands.length > 0
}

/**
 * The time at which a story opens. Its first section sets the scene, so it opens at the moment that this
 * section's text describes (`restingMillisOf`), just before the section's end.
 */
const openingMillis = (): number => {
  const [first] = sections.value
  return first === undefined ? 0 : restingMillisOf(first)
}

/** Opens a new simulation with a random seed, and plays it. */
export const startSimulation = (): void => {
  const seed = `${Math.floor(Math.random() * 1_000_000)}`
  addHistoryEntry()
  openAndSetUrl({ _tag: "Run", run: { seed, settings: SimulatedRun.defaultSettings, acts: [] }, atMillis: 0 })
  play()
}

// --- The player ---

/**
 * Shows another time. A simulation first runs until then, if it has not come that far yet. The URL follows
 * each new section at once, and the time when it comes to rest.
 */
export const go = (toMillis: number): void =>
  batch(() => {
    const previousSectionIndex = sectionIndex.value
    advanceSimulation(Math.min(maxSimulationMillis, toMillis))
    atMillis.value = Math.min(Math.max(0, toMillis), recording.value.endMillis)
    if (sectionIndex.value !== previousSectionIndex) saveInUrl()
    else if (!isPlaying.value) saveInUrlSoon()
  })

const advanceSimulation = (untilMillis: number): void => {
  if (simulation === undefined || untilMillis <= simulation.nowMillis) return
  simulation.runUntil(untilMillis)
  recording.value = simulation.recording
}

/** Stops the player, and saves its time in the URL, so that a reload shows the same moment. */
export const pause = (): void => {
  if (!isPlaying.value) return
  isPlaying.value = false
  saveInUrl()
}

/** Plays from the current time until `untilMillis`. */
export const play = (untilMillis = Infinity): void => {
  stopMillis.value = untilMillis
  isPlaying.value = true
}

/**
 * The button "Play". A story in which nothing more will happen starts again, after the section that sets its
 * scene. A changed story has only one section, so it is replayed whole.
 */
export const playOrReplay = (): void => {
  const last = sections.value.at(-1)
  if (last !== undefined && atMillis.value >= restingMillisOf(last))
    go(sections.value.length > 1 ? openingMillis() : 0)
  play()
}

/** Advances the player if it is playing. `main.tsx` calls this in each animation frame. */
export const tick = (elapsedRealMillis: number): void => {
  if (!isPlaying.value) return
  const endMillis = simulation === undefined ? recording.value.endMillis : maxSimulationMillis
  const pauseAtMillis = Math.min(stopMillis.value, endMillis)
  batch(() => {
    frameCount.value++
    go(Math.min(pauseAtMillis, atMillis.value + elapsedRealMillis / slowdown))
    if (atMillis.value >= pauseAtMillis) pause()
  })
}

/**
 * Plays a section of the story, and pauses at the moment that its text describes. The page jumps straight to
 * that moment for the first section, which only sets the scene, and for readers who prefer reduced motion.
 */
export const showSection = (index: number): void => {
  const section = sections.value[index]
  if (section === undefined) return
  if (index === 0 || matchMedia("(prefers-reduced-motion: reduce)").matches) {
    pause()
    go(restingMillisOf(section))
    return
  }
  go(section.fromMillis)
  play(restingMillisOf(section))
}

// --- Changing what happens ---

/** Performs the reader's action at the current time. Whatever was to happen after this time is discarded. */
export const act = (action: Story.UserAction): void => {
  if (simulation !== undefined && isSimulationAct(action)) actOnSimulation(simulation, action)
  else actOnStory(action)
}

/** The page offers the three other actions only in a story. A simulation's timers and disks need no help. */
const isSimulationAct = (action: Story.UserAction): action is SimulatedRun.Act =>
  action._tag !== "TimeOut" && action._tag !== "Heartbeat" && action._tag !== "Flush"

const actOnSimulation = (current: SimulatedRun.SimulatedRun, action: SimulatedRun.Act): void => {
  const wasPlaying = isPlaying.value
  const nowMillis = Math.ceil(atMillis.value)
  // A simulation cannot run backwards. If the reader has gone back in time, it is repeated from its start.
  simulation = nowMillis < current.nowMillis ? restartWithActsUntil(current.run, nowMillis) : current
  simulation.runUntil(nowMillis)
  simulation.act(action)
  recording.value = simulation.recording
  go(nowMillis)
  // With the action in the URL, a reload shows the same simulation.
  saveInUrl()
  if (wasPlaying) play()
}

/** Starts the same simulation again at time 0, without the reader's actions after `untilMillis`. */
const restartWithActsUntil = (run: SimulatedRun.Run, untilMillis: number): SimulatedRun.SimulatedRun =>
  SimulatedRun.start({ ...run, acts: run.acts.filter((earlier) => earlier.atMillis <= untilMillis) })

/** Opens a changed story, which has the commands so far and then the action, and plays it from the action. */
const actOnStory = (action: Story.UserAction): void => {
  const played = { title: title.value, sections: sections.value, recording: recording.value }
  const keptCommands = Story.commandsUntil(played, atMillis.value)
  // The times of the changed story can differ from the original's, so run the kept commands to see when they
  // end.
  const actionMillis = Story.play(story.value!, keptCommands).recording.endMillis
  // Only the first change adds an entry, so that the back button leads to the story as it was written.
  if (changedCommands.length === 0) addHistoryEntry()
  openAndSetUrl({
    _tag: "Story",
    name: story.value!.name,
    commands: [...keptCommands, ...Story.toCommands(action)],
    atMillis: actionMillis
  })
  play()
}

// --- The URL and the browser's history ---

/** The address of what the page shows now, including the current time. */
const currentAddress = (): Address.Address =>
  simulation === undefined
    ? { _tag: "Story", name: story.value!.name, commands: changedCommands, atMillis: atMillis.value }
    : {
        _tag: "Run",
        run: simulation.run,
        atMillis: atMillis.value,
        check: Address.checksumOf(simulation.recording, atMillis.value)
      }

/** Writes what the page shows now into its URL, without adding an entry to the browser's history. */
export const saveInUrl = (): void => history.replaceState(null, "", Address.format(currentAddress()))

/**
 * A drag or a held key changes the time many times a second, but browsers limit how often a page may change
 * its URL. So the URL follows when the time has stood still for this long.
 */
const urlDelayMillis = 150
let urlTimer: ReturnType<typeof setTimeout> | undefined

const saveInUrlSoon = (): void => {
  clearTimeout(urlTimer)
  const { hash } = location
  urlTimer = setTimeout(() => {
    // The reader may have followed a link meanwhile, whose fragment the page has yet to open.
    if (location.hash === hash) saveInUrl()
  }, urlDelayMillis)
}

/** Saves what the page shows now in the browser's history, so that the back button will return to it. */
const addHistoryEntry = (): void => {
  saveInUrl()
  history.pushState(null, "", location.hash)
}

/**
 * Opens an address and writes it into the URL. If the URL still named the story that the reader has left, a
 * click on the link to that story might not change the fragment, and would then do nothing.
 */
const openAndSetUrl = (address: Address.Address): void => {
  history.replaceState(null, "", Address.format(address))
  open(address)
}
