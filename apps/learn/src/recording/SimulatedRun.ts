/**
 * A simulated cluster that a person can act on while its time passes, and its recording.
 *
 * A {@link Run} is plain data: a seed, settings and what was done when. The same data gives the same run in
 * Node and in a browser, so a link can carry it. Acts that are new and acts that are repeated take the same
 * way.
 *
 * To change a run from any moment, start it again, let it run until then, and act: this replaces the later
 * acts.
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
  /** Number of nodes, with the ids n1, n2, … */
  size: Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 9 })),
  /** The time that each message takes: minimum and maximum. */
  delayMillis: Schema.Tuple([Schema.Natural, Schema.Natural]),
  /** The probability that a message is lost. */
  loss: Schema.Finite.check(Schema.isBetween({ minimum: 0, maximum: 1 })),
  electionTimeoutMillis: Schema.Int,
  heartbeatIntervalMillis: Schema.Int
})
export type Settings = typeof Settings.Type

const Act = Schema.Union([
  /** A client of this node proposes a command. */
  Schema.TaggedStruct("Propose", { node: NodeId, command: Schema.String }),
  /** The node loses its power, and all that is not on its disk. */
  Schema.TaggedStruct("Crash", { node: NodeId }),
  Schema.TaggedStruct("Restart", { node: NodeId }),
  /** These nodes reach only each other, until the next `CutOff` or `Heal`. */
  Schema.TaggedStruct("CutOff", { nodes: Schema.Array(NodeId) }),
  Schema.TaggedStruct("Heal", {})
])
export type Act = typeof Act.Type

const nodesOf = (act: Act): ReadonlyArray<NodeId> => {
  if (act._tag === "Heal") return []
  return act._tag === "CutOff" ? act.nodes : [act.node]
}

/** Decodes a run that comes from outside, for example from a link. */
export const Run = Schema.Struct({
  seed: Schema.String,
  settings: Settings,
  /** In the order of their times. */
  acts: Schema.Array(Schema.Struct({ atMillis: Schema.Finite, act: Act }))
}).check(
  Schema.makeFilter(({ acts, settings }) => {
    const ids = Array.from({ length: settings.size }, (_, at) => `n${at + 1}`)
    const stranger = acts.flatMap(({ act }) => nodesOf(act)).find((id) => !ids.includes(id))
    return stranger === undefined || `The cluster of ${settings.size} nodes has no node ${stranger}`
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

export class SimulatedRun {
  private readonly seed: string
  private readonly settings: Settings
  private readonly acts: Array<Run["acts"][number]>
  /** The number of acts that have happened. */
  private done = 0
  /**
   * Set as soon as the program starts: a queue wakes its readers through the scheduler of the fiber that made
   * it.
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

  /** The data from which this run can be repeated until now, and beyond if it has later acts. */
  get run(): Run {
    return { seed: this.seed, settings: this.settings, acts: [...this.acts] }
  }

  /** Everything up to now. */
  get recording(): Recording {
    return this.recorder.recording(this.nowMillis)
  }

  /** Lets the time pass, and repeats the acts that are due. Throws if the simulated program has failed. */
  runUntil(untilMillis: number): void {
    for (let next = this.acts[this.done]; next !== undefined; next = this.acts[this.done]) {
      if (next.atMillis > untilMillis) break
      this.execution.runUntil(next.atMillis)
      this.done++
      Queue.offerUnsafe(this.queue, next.act)
    }
    this.execution.runUntil(untilMillis)
    if (this.execution.exit !== undefined) Effect.runSync(this.execution.exit)
  }

  /** Does something now. Replaces the acts that the run had for later. */
  act(act: Act): void {
    this.acts.length = this.done
    this.acts.push({ atMillis: this.nowMillis, act })
    this.runUntil(this.nowMillis)
  }
}

/** Starts the cluster, and performs the acts that are put into the queue. */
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
        const key = `${event.from}>${event.to} ${event.number}`
        if (event._tag === "Sent") recorder.sent(event.atMillis, key, event)
        else recorder.ended(event.atMillis, key, { isLost: event._tag === "Lost" })
      }
    })
    const partition = (apart: ReadonlyArray<NodeId>) =>
      Effect.sync(() => {
        cluster.network.partition([apart])
        recorder.partition(nowMillis(), apart)
      })
    const perform = (act: Act): Effect.Effect<unknown, unknown> => {
      switch (act._tag) {
        case "Propose":
          // The recording shows what becomes of the command; its client would see the error.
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
    // An act may take long, such as a proposal without a leader, and the next does not wait for it.
    const failed = yield* Deferred.make<never, unknown>()
    const acting = Effect.forever(
      Effect.flatMap(Queue.take(acts), (act) =>
        Effect.forkChild(
          Effect.catchCause(perform(act), (cause) => Deferred.failCause(failed, cause)),
          { startImmediately: true }
        )
      )
    )
    return yield* Effect.raceAllFirst([acting, cluster.violated, Deferred.await(failed)])
  }).pipe(Effect.scoped, Effect.provideService(References.MinimumLogLevel, "None"))

const makeTracer = (recorder: Recorder<string>, nowMillis: () => number): RaftTracer => {
  let state: NodeState | undefined
  return {
    onStart: (started) => {
      state = started
      recorder.node(nowMillis(), started, true)
    },
    onTurn: ({ after }) => {
      state = after
      recorder.node(nowMillis(), after, true)
    },
    onStop: () => {
      if (state !== undefined) recorder.node(nowMillis(), state, false)
    }
  }
}
