/**
 * One simulated run of a service on `Raft` or `OnDiskRaft`, in one group or in several.
 *
 * The clusters and their faults are those of `Simulation`. The clients are the user's own clerks, which call
 * the service over the simulated network. The kit cannot see the service's state, so it judges the service by
 * its answers.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type * as Layer from "effect/Layer"
import * as Random from "effect/Random"
import type * as Scope from "effect/Scope"
import { shownEvents } from "../cluster/Failures.ts"
import type { AnyNodes } from "../cluster/Nodes.ts"
import * as OnDiskCluster from "../cluster/OnDiskCluster.ts"
import * as ServiceCluster from "../cluster/ServiceCluster.ts"
import type * as TestNodes from "../cluster/TestNodes.ts"
import * as DataComparison from "../invariants/DataComparison.ts"
import * as History from "../linearizability/History.ts"
import * as Linearizability from "../linearizability/Linearizability.ts"
import { makeRng, type Rng } from "../Rng.ts"
import { Network } from "../network/Rpc.ts"
import { clientName } from "./DrawServicePlan.ts"
import * as EngineCalls from "./EngineCalls.ts"
import * as Nemesis from "./Nemesis.ts"
import { OutsideWaits, realIoAdvice } from "./OutsideWaits.ts"
import type { Plan } from "./Plan.ts"
import * as Run from "./Run.ts"
import * as SimulatedCluster from "./SimulatedCluster.ts"

/**
 * What the clients of a service do in a simulation, and how their answers are checked. `Input` is a request
 * as plain data, and `Output` its answer.
 *
 * @since 0.1.0
 * @category models
 */
export interface ServiceWorkload<State, Input, Output> {
  /**
   * Creates one client's clerk: a function that carries out a request, with whatever retries it needs.
   * `client` counts from 0, and `addresses` lists all nodes. A request that fails may have taken effect.
   * `Random` uses the run's seed.
   */
  readonly makeClerk: (caller: {
    readonly client: number
    readonly addresses: ReadonlyArray<string>
  }) => Effect.Effect<(input: Input) => Effect.Effect<Output, unknown>, never, Network | Scope.Scope>
  /**
   * Returns a client's next request. `count` is the number of requests it has made so far. The checker finds
   * more bugs if all written values differ.
   */
  readonly next: (turn: { readonly rng: Rng; readonly client: number; readonly count: number }) => Input
  /**
   * The history of all requests must be linearizable with respect to this model, such as
   * `Linearizability.KvModel`.
   */
  readonly model: Linearizability.Model<State, Input, Output>
  /**
   * Runs alongside the clients until the faults end, such as an administrator who moves shards. Its calls are
   * not part of the history. If it fails, the run fails.
   */
  readonly background?: Effect.Effect<unknown, unknown, Network | Scope.Scope> | undefined
}

export interface Service extends ServiceCluster.ServiceChecks {
  /** By the id of the group, which is `undefined` if there is only one. */
  readonly layers: ReadonlyMap<string | undefined, Layer.Layer<never, unknown, unknown>>
  /** With it, the nodes of all groups run `OnDiskRaft`. */
  readonly stateMachine: OnDiskCluster.Options["stateMachine"] | undefined
  readonly observe: DataComparison.Observe
  /** Overrides the settings of the plan. */
  readonly config: TestNodes.Options["config"]
}

/** A clerk may ask all nodes in turn, and wait for a timeout at each that is no longer a member. */
const answerMillis = 60_000

export const run = <State, Input, Output>(
  service: Service,
  workload: ServiceWorkload<State, Input, Output>,
  plan: Plan,
  options: Run.Options
): Run.Report<History.Operation<Input, Output>> => {
  const outside = new OutsideWaits()
  const context = outside.install(options.context ?? Context.empty())
  const settings = { ...options, context, promiseAdvice: realIoAdvice }
  const report = Run.execute<History.Operation<Input, Output>>(plan, settings, (started) =>
    simulate(started, service, workload)
  )
  return { ...report, failure: report.failure && outside.explain(report.failure, plan.seed) }
}

/** How long a `Disk` waits. Scans are slow, so that commands are applied in the middle of an export. */
const diskMillis = { Read: [1, 2], Scan: [1, 100], Write: [1, 3] } as const

const startGroup = Effect.fnUntraced(function* (
  run: Run.Run<unknown>,
  { config, layers, observe, stateMachine, ...checks }: Service,
  groupId: string | undefined
) {
  const { counters, plan } = run
  const calls = EngineCalls.make(counters)
  const comparison = DataComparison.make(observe)
  const rng = makeRng(`${plan.seed}/disks/${groupId}`)
  const own = {
    ...checks,
    app: layers.get(groupId),
    diskDelay: (call) => Effect.sleep(rng.within(diskMillis[call])),
    onSnapshotsCompared: () => void (counters.snapshotsCompared += 1)
  } satisfies Partial<ServiceCluster.Options>
  const target = yield* SimulatedCluster.start(run, {
    groupId,
    make: (given): Effect.Effect<AnyNodes<Nemesis.Operated>, unknown, Scope.Scope> => {
      const settings = { ...given, ...own, config: { ...given.config, ...config } }
      if (stateMachine === undefined) return ServiceCluster.make(settings)
      const disk = calls.countCrashes(given.disk!)
      return OnDiskCluster.make({ ...settings, comparison, disk, stateMachine, onCall: calls.onCall })
    },
    operate: (cluster, nodeId) => cluster.local(nodeId)
  })
  return { comparison, groupId, target: { ...target, awaitCall: calls.awaitCall } }
})

const simulate = Effect.fnUntraced(function* <State, Input, Output>(
  run: Run.Run<History.Operation<Input, Output>>,
  service: Service,
  workload: ServiceWorkload<State, Input, Output>
) {
  const { plan, testbed } = run
  const recorder = yield* History.make<Input, Output>()
  run.history = () => Effect.runSync(recorder.operations)
  const groups = yield* Effect.forEach(service.layers.keys(), (groupId) => startGroup(run, service, groupId))
  const targets = groups.map(({ target }) => target)
  const { clientNetwork, violated } = targets[0]!.cluster
  const context = yield* Effect.context<Scope.Scope>()
  const asClient = Effect.fnUntraced(function* (name: string) {
    const random = yield* Random.withSeed(Random.Random, `${plan.seed}/${name}`)
    const own = Context.add(Context.add(context, Network, clientNetwork(name)), Random.Random, random)
    return Effect.provideContext(testbed.trace.withLogger(name, own))
  })

  const work = Effect.gen(function* () {
    const clients = yield* Effect.forEach(Array.from({ length: plan.clients }).keys(), (client) =>
      Effect.map(asClient(clientName(client)), (provide) => ({ client, provide }))
    )
    const finished = yield* Effect.forEach(clients, ({ client, provide }) =>
      Effect.forkChild(provide(runClient(run, workload, recorder, client)))
    )
    const faults = Effect.forEach(
      groups,
      ({ groupId, target }) =>
        Nemesis.run(
          target,
          plan.faults.filter((fault) => fault.groupId === groupId)
        ),
      { concurrency: "unbounded", discard: true }
    )
    const asBackground = yield* asClient("background")
    const background = asBackground(Effect.suspend(() => workload.background ?? Effect.void))
    // The clients end only after the faults, unless they die.
    yield* Effect.raceAllFirst([
      Effect.all([Effect.sleep(plan.durationMillis), faults], { concurrency: "unbounded" }),
      Effect.andThen(
        Effect.all([background, Fiber.joinAll(finished)], { concurrency: "unbounded" }),
        Effect.never
      )
    ])
    yield* Effect.forEach(targets, Nemesis.healAll, { discard: true })
    if (!targets.every(({ stores }) => stores.haveQuorum())) return yield* Effect.sleep(Run.recoveryMillis)
    for (const target of targets) yield* SimulatedCluster.recoverApp(run, target)
    for (const target of targets) yield* SimulatedCluster.recover(target)
    const lastRequests = yield* Effect.forkChild(
      Effect.flatMap(Fiber.joinAll(finished), (all) =>
        Effect.forEach(all, (last) => last, { concurrency: "unbounded", discard: true })
      )
    )
    yield* Run.everyCallEnds(run, lastRequests, answerMillis)
    if (service.stateMachine === undefined) return
    // The followers get time to apply the last commands.
    yield* Effect.sleep("1 second")
    for (const { comparison } of groups)
      yield* Run.failIf(run, yield* comparison.findDifference, "Divergence")
  })
  yield* Effect.raceFirst(work, violated).pipe(
    Effect.onError(() => Effect.forEach(targets, Nemesis.resumeAll, { discard: true }))
  )
  yield* checkHistory(run, workload.model)
})

/**
 * Sends one request after the other until the end of the plan. Returns an effect for one more, which must
 * succeed.
 */
const runClient = Effect.fnUntraced(function* <Input, Output>(
  run: Run.Run<unknown>,
  workload: Pick<ServiceWorkload<never, Input, Output>, "makeClerk" | "next">,
  recorder: History.Recorder<Input, Output>,
  client: number
) {
  const { plan, testbed } = run
  const clerk = yield* workload.makeClerk({ client, addresses: Array.from(testbed.hosts.keys()) })
  const rng = makeRng(`${plan.seed}/client/${client}`)
  const intervalMillis = (1_000 * plan.clients) / plan.operationsPerSecond
  let count = 0
  const send = Effect.suspend(() => {
    const input = workload.next({ rng, client, count: count++ })
    // Only the clerk knows what became of its earlier attempts, so no error proves that the request has had
    // no effect.
    const asked = { client, input, output: (output: Output) => output, didNotHappen: () => false }
    return Effect.result(recorder.record(clerk(input), asked))
  })
  while ((yield* Clock.currentTimeMillis) < plan.durationMillis) {
    yield* send
    yield* Effect.sleep(run.isStorm ? 1 : Math.ceil(intervalMillis * 2 * rng.next()) || 1)
  }
  // A service that answers nobody is linearizable too. A clerk without retries may need a try for each node.
  const sendUntilAnswered = Effect.gen(function* () {
    const deadlineMillis = (yield* Clock.currentTimeMillis) + answerMillis / 2
    for (let result = yield* send; result._tag === "Failure"; result = yield* Effect.delay(send, 100)) {
      if ((yield* Clock.currentTimeMillis) < deadlineMillis) continue
      const error = Cause.pretty(Cause.fail(result.failure))
      yield* Run.failIf(
        run,
        `after the faults, the requests of client ${client} still fail: ${error}`,
        "Liveness"
      )
    }
  })
  return Effect.provideContext(sendUntilAnswered, yield* Effect.context())
})

const checkHistory = <State, Input, Output>(
  { history, testbed }: Run.Run<History.Operation<Input, Output>>,
  model: Linearizability.Model<State, Input, Output>
): Effect.Effect<void> => {
  const verdict = Linearizability.check(model, history())
  if (verdict._tag === "Linearizable") return Effect.void
  // The end of the run says nothing about a wrong answer in its middle.
  const overdue = verdict._tag === "NotLinearizable" ? verdict.counterexample.overdue : undefined
  const events = testbed.trace.story(shownEvents, (overdue?.returnNanos ?? Infinity) / 1_000_000)
  const detail = Linearizability.render(model, verdict)
  return Effect.die(
    testbed.failures.fail({ property: verdict._tag === "TooHard" ? "TooHard" : "History", detail, events })
  )
}
