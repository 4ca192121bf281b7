/**
 * The cluster behind "Try it yourself": real nodes on a simulated network and on virtual time, and the
 * recording from which the page draws them. While the time passes, the reader can perform an _act_, such as
 * crashing a node or proposing a command.
 *
 * A {@link Run} is plain data: a seed, settings, and the acts with their times. The same data gives the same
 * run in Node and in a browser, so a link can carry it. For that, a new act reaches the cluster through the
 * same code as an act that is repeated from the data.
 *
 * The time cannot go back. To change a run from an earlier moment, start it again, let it run until then, and
 * act. The new act replaces all later ones.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import * as Schema from "effect/Schema"
import type { NodeState } from "@effect-raft/core/internal/raft/consensus/NodeState"
import { NodeId } from "@effect-raft/core/internal/raft/model/NodeId"
import type { RaftTracer } from "@effect-raft/core/internal/raft/trace/RaftTrace"
import * as TestCluster from "@effect-raft/testing/internal/cluster/TestCluster"
import { reliable } from "@effect-raft/testing/internal/network/LinkFaults"
import * as VirtualRuntime from "@effect-raft/testing/internal/time/VirtualRuntime"
import { Recorder } from "./Recorder.ts"
import type { Recording } from "./Recording.ts"
import { decodeWord, Words } from "./Words.ts"

const Settings = Schema.Struct({
  /** The number of nodes. Their ids are n1, n2, … */
  size: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 9 })),
  /** The shortest and the longest time that a message takes. */
  delayMillis: Schema.Tuple([Schema.Natural, Schema.Natural]),
  /** The probability that a message is lost. */
  loss: Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: 1 })),
  electionTimeoutMillis: Schema.Int,
  heartbeatIntervalMillis: Schema.Int
})
export type Settings = typeof Settings.Type

/** Something that the reader does to the cluster. */
const Act = Schema.Union([
  /** A client of this node proposes a command. */
  Schema.TaggedStruct("Propose", { node: NodeId, command: Schema.String }),
  /** The node loses its power, and with it everything that is not on its disk. */
  Schema.TaggedStruct("Crash", { node: NodeId }),
  Schema.TaggedStruct("Restart", { node: NodeId }),
  /** These nodes reach only each other, until the next `CutOff` or `Heal`. */
  Schema.TaggedStruct("CutOff", { nodes: Schema.Array(NodeId) }),
  Schema.TaggedStruct("Heal", {})
])
export type Act = typeof Act.Type

/** The nodes that an act names. */
const nodesOf = (act: Act): ReadonlyArray<NodeId> => {
  if (act._tag === "Heal") return []
  return act._tag === "CutOff" ? act.nodes : [act.node]
}

/**
 * The data that determines a run. The Schema decodes one that comes from outside, for example from a link,
 * and refuses it if an act names a node that the cluster does not have.
 */
export const Run = Schema.Struct({
  seed: Schema.String,
  settings: Settings,
  /** In the order of their times. */
  acts: Schema.Array(Schema.Struct({ atMillis: Schema.Finite, act: Act }))
}).check(
  Schema.makeFilter(({ acts, settings }) => {
    const ids = Array.from({ length: settings.size }, (_, index) => `n${index + 1}`)
    const unknownId = acts.flatMap(({ act }) => nodesOf(act)).find((id) => !ids.includes(id))
    return unknownId === undefined || `The cluster of ${settings.size} nodes has no node ${unknownId}`
  })
)
export type Run = typeof Run.Type

/** A slow network, in which messages can be followed with the eye, and timeouts that fit it. */
export const defaultSettings: Settings = {
  size: 5,
  delayMillis: [40, 80],
  loss: 0,
  electionTimeoutMillis: 600,
  heartbeatIntervalMillis: 150
}

/** Starts a run at time 0. Its time passes only with `runUntil`. */
export const start = (run: Run): SimulatedRun => new SimulatedRun(run)

/** A run in progress. */
export class SimulatedRun {
  private readonly seed: string
  private readonly settings: Settings
  /** All acts in the order of their times: those that have happened, and then those still to be repeated. */
  private readonly acts: Array<Run["acts"][number]>
  /** The number of acts that have happened, and so the index of the next one. */
  private doneCount = 0
  /**
   * Passes acts to the simulated program. The program creates this queue as its first step, still within the
   * constructor. It can't be created outside, because a queue wakes its readers through the scheduler of the
   * fiber that made it, and that must be the simulation's scheduler.
   */
  private queue!: Queue.Queue<Act>
  private readonly recorder: Recorder<string>
  private readonly execution: VirtualRuntime.Execution<never, unknown>

  constructor(run: Run) {
    const { acts, seed, settings } = run
    this.seed = seed
    this.settings = settings
    this.acts = [...acts]
    this.recorder = new Recorder({
      decodeCommand: decodeWord,
      hasTimers: true,
      // A lost message is shown for as long as the slowest message takes.
      lostAfterMillis: settings.delayMillis[1]
    })
    this.execution = VirtualRuntime.start(
      Effect.flatMap(Queue.unbounded<Act>(), (queue) => {
        this.queue = queue
        return simulate(run, queue, this.recorder)
      }),
      { seed }
    )
  }

  get nowMillis(): number {
    return this.execution.nowMillis
  }

  /** The data from which this run can be repeated. It includes the acts that are not due yet. */
  get run(): Run {
    return { seed: this.seed, settings: this.settings, acts: [...this.acts] }
  }

  /** Everything that has happened up to now. */
  get recording(): Recording {
    return this.recorder.recording(this.nowMillis)
  }

  /** Lets the time pass, and repeats the acts that are due. Throws if the simulated program has failed. */
  runUntil(untilMillis: number): void {
    while (this.doneCount < this.acts.length) {
      const next = this.acts[this.doneCount]!
      if (next.atMillis > untilMillis) break
      this.execution.runUntil(next.atMillis)
      this.doneCount++
      Queue.offerUnsafe(this.queue, next.act)
    }
    this.execution.runUntil(untilMillis)
    // The program never succeeds, so an exit is a failure, which `runSync` throws.
    if (this.execution.exit !== undefined) Effect.runSync(this.execution.exit)
  }

  /** Performs an act now, and drops the acts that the run had for later. */
  act(act: Act): void {
    this.acts.length = this.doneCount
    this.acts.push({ atMillis: this.nowMillis, act })
    this.runUntil(this.nowMillis)
  }
}

/**
 * The simulated program. It starts the cluster, and performs the acts that are put into the queue. It ends
 * only by failing: if an act fails, or if the checks of the test cluster find a violation.
 */
const simulate = (
  { seed, settings }: Run,
  acts: Queue.Queue<Act>,
  recorder: Recorder<string>
): Effect.Effect<never, unknown> =>
  Effect.gen(function* () {
    const clock = yield* Clock.Clock
    const nowMillis = () => clock.currentTimeMillisUnsafe()
    const { delayMillis, electionTimeoutMillis, heartbeatIntervalMillis, loss, size } = settings
    const cluster = yield* TestCluster.make(Words, {
      size,
      seed,
      trace: false,
      network: {
        ...reliable,
        requestDelayMillis: delayMillis,
        replyDelayMillis: delayMillis,
        requestLoss: loss,
        replyLoss: loss,
        inOrder: true
      },
      config: { electionTimeoutMillis, heartbeatIntervalMillis },
      observe: () => makeTracer(recorder, nowMillis),
      observeNetwork: (event) => {
        // `number` counts the messages from one node to another, so this identifies a message.
        const key = `${event.from}>${event.to} ${event.number}`
        if (event._tag === "Sent") recorder.recordSent(event.atMillis, key, event)
        else recorder.recordEnded(event.atMillis, key, { isLost: event._tag === "Lost" })
      }
    })

    const partition = (apart: ReadonlyArray<NodeId>) =>
      Effect.sync(() => {
        cluster.network.partition([apart])
        recorder.recordPartition(nowMillis(), apart)
      })
    const perform = (act: Act): Effect.Effect<unknown, unknown> => {
      switch (act._tag) {
        case "Propose":
          // A proposal may fail, for example if there is no leader. That must not end the run, whose
          // recording shows what has become of the command.
          return Effect.ignore(Effect.suspend(() => cluster.methods(act.node).Add({ word: act.command })))
        case "Crash":
          return cluster.kill(act.node)
        case "Restart":
          return cluster.start(act.node)
        case "CutOff":
          return partition(act.nodes)
        case "Heal":
          return partition([])
      }
    }

    // An act may take long, such as a proposal without a leader, and the next one must not wait for it. So
    // each gets a fiber of its own, which reports a failure through `actFailed`.
    const actFailed = yield* Deferred.make<never, unknown>()
    const forkAct = (act: Act) =>
      Effect.forkChild(
        Effect.catchCause(perform(act), (cause) => Deferred.failCause(actFailed, cause)),
        { startImmediately: true }
      )
    const performActs = Effect.forever(Effect.flatMap(Queue.take(acts), forkAct))
    return yield* Effect.raceAllFirst([performActs, cluster.violated, Deferred.await(actFailed)])
  }).pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "None"))

/**
 * Makes the tracer of one node. It records the node's state at its start, after each turn (a batch of events
 * that the node handles together), and at its stop.
 */
const makeTracer = (recorder: Recorder<string>, nowMillis: () => number): RaftTracer => {
  // Kept for `onStop`, which is not given a state.
  let lastState: NodeState | undefined
  const recordRunning = (state: NodeState): void => {
    lastState = state
    recorder.recordNode(nowMillis(), state, true)
  }
  return {
    onStart: recordRunning,
    onTurn: ({ after }) => recordRunning(after),
    onStop: () => {
      if (lastState !== undefined) recorder.recordNode(nowMillis(), lastState, false)
    }
  }
}
