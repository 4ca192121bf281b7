/**
 * One simulated run of a user's service on `Raft` or `OnDiskRaft`, in one group or in several.
 * `SimulateService` calls {@link run} for each plan.
 *
 * The clusters and their faults are the same as in `Simulation`. But each client uses a _clerk_: the user's
 * own code that calls the service over the simulated network, and retries. The test kit cannot see the
 * service's state, so it judges the service by its answers. They must be linearizable, and after the faults
 * every client must get an answer again. With `OnDiskRaft`, the data of the storage engines is compared too.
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

/** The service under test. */
export interface Service extends ServiceCluster.ServiceChecks {
  /**
   * The layer that each node of a group runs, by the id of the group. The id is `undefined` if there is only
   * one group.
   */
  readonly layers: ReadonlyMap<string | undefined, Layer.Layer<never, unknown, unknown>>
  /** The storage engine. If there is one, the nodes of all groups run `OnDiskRaft` instead of `Raft`. */
  readonly stateMachine: OnDiskCluster.Options["stateMachine"] | undefined
  /** Reads an engine's data for the comparison between nodes. Default: the rows of its `Disk`. */
  readonly observe: DataComparison.Observe
  /** Overrides the settings of the plan. */
  readonly config: TestNodes.Options["config"]
}

/**
 * How long the clients may take for their last requests, after the faults. It is long because a clerk may ask
 * all nodes in turn, and wait for a timeout at each that is no longer a member.
 */
const answerMillis = 60_000

/** The pause before a client's last request is replaced with a new one, if it has failed. */
const retryMillis = 100

/** Runs a plan to its end, in one synchronous call. */
export const run = <State, Input, Output>(
  service: Service,
  workload: ServiceWorkload<State, Input, Output>,
  plan: Plan,
  options: Run.Options
): Run.Report<History.Operation<Input, Output>> => {
  const outsideWaits = new OutsideWaits()
  const context = outsideWaits.install(options.context ?? Context.empty())
  const settings = { ...options, context, promiseAdvice: realIoAdvice }
  const report = Run.execute<History.Operation<Input, Output>>(plan, settings, (started) =>
    simulate(started, service, workload)
  )
  return { ...report, failure: report.failure && outsideWaits.explain(report.failure, plan.seed) }
}

/**
 * The least and the greatest duration of each kind of call to a service's `Disk`. Scans are slow, so that
 * commands are applied in the middle of an export.
 */
const diskMillis = { Read: [1, 2], Scan: [1, 100], Write: [1, 3] } as const

/**
 * Starts the cluster of one group. Returns the target for its faults, and the comparison of its engines'
 * data.
 */
const startGroup = Effect.fnUntraced(function* (
  run: Run.Run<unknown>,
  { config, layers, observe, stateMachine, ...checks }: Service,
  groupId: string | undefined
) {
  const { counters, plan } = run
  const engineCalls = EngineCalls.make(counters)
  const comparison = DataComparison.make(observe)
  const rng = makeRng(`${plan.seed}/disks/${groupId}`)
  const serviceSettings = {
    ...checks,
    app: layers.get(groupId),
    diskDelay: (call) => Effect.sleep(rng.within(diskMillis[call])),
    onSnapshotsCompared: () => {
      counters.snapshotsCompared += 1
    }
  } satisfies Partial<ServiceCluster.Options>
  const target = yield* SimulatedCluster.start(run, {
    groupId,
    make: (planSettings): Effect.Effect<AnyNodes<Nemesis.Operated>, unknown, Scope.Scope> => {
      const settings = { ...planSettings, ...serviceSettings, config: { ...planSettings.config, ...config } }
      if (stateMachine === undefined) return ServiceCluster.make(settings)
      const disk = engineCalls.countCrashes(planSettings.disk!)
      return OnDiskCluster.make({ ...settings, comparison, disk, stateMachine, onCall: engineCalls.onCall })
    },
    operate: (cluster, nodeId) => cluster.local(nodeId)
  })
  return { comparison, groupId, target: { ...target, awaitCall: engineCalls.awaitCall } }
})

type Group = Effect.Success<ReturnType<typeof startGroup>>

/** Runs the clients and the faults, ends the faults, waits for the recovery, and checks the results. */
const simulate = Effect.fnUntraced(function* <State, Input, Output>(
  run: Run.Run<History.Operation<Input, Output>>,
  service: Service,
  workload: ServiceWorkload<State, Input, Output>
) {
  const recorder = yield* History.make<Input, Output>()
  run.history = () => Effect.runSync(recorder.operations)
  const groups = yield* Effect.forEach(service.layers.keys(), (groupId) => startGroup(run, service, groupId))
  const targets = groups.map(({ target }) => target)
  // All groups share the testbed, so any cluster gives the clients' network and reports the failures of all.
  const { clientNetwork, violated } = targets[0]!.cluster
  const context = yield* Effect.context<Scope.Scope>()
  const asClient = makeAsClient(run, context, clientNetwork)

  const work = runAndRecover(run, service, workload, { asClient, groups, recorder })
  // `violated` ends the run at the first failed check. Nodes that a fault still holds up must then be
  // resumed, or they could not be stopped.
  yield* Effect.raceFirst(work, violated).pipe(
    Effect.onError(() => Effect.forEach(targets, Nemesis.resumeAll, { discard: true }))
  )
  yield* checkHistory(run, workload.model)
})

/**
 * Makes `asClient(name)`. That gives a function which runs an Effect as the client `name`, with its own
 * network address, `Random` and logger.
 */
const makeAsClient = (
  { plan, testbed }: Run.Run<unknown>,
  context: Context.Context<Scope.Scope>,
  clientNetwork: Group["target"]["cluster"]["clientNetwork"]
) =>
  Effect.fnUntraced(function* (name: string) {
    const random = yield* Random.withSeed(Random.Random, `${plan.seed}/${name}`)
    const clientContext = Context.add(
      Context.add(context, Network, clientNetwork(name)),
      Random.Random,
      random
    )
    return Effect.provideContext(testbed.trace.withLogger(name, clientContext))
  })

/** What the main phase of a run works with, once the groups have started. */
interface Started<Input, Output> {
  readonly groups: ReadonlyArray<Group>
  readonly recorder: History.Recorder<Input, Output>
  readonly asClient: ReturnType<typeof makeAsClient>
}

/**
 * Runs the clients until the plan's duration has passed and its last fault has ended. Then checks that the
 * service recovers, and that its storage engines agree.
 */
const runAndRecover = <State, Input, Output>(
  run: Run.Run<unknown>,
  service: Service,
  workload: ServiceWorkload<State, Input, Output>,
  { asClient, groups, recorder }: Started<Input, Output>
) =>
  Effect.gen(function* () {
    const { plan } = run
    const targets = groups.map(({ target }) => target)
    const clients = yield* Effect.forEach(Array.from({ length: plan.clients }).keys(), (client) =>
      Effect.map(asClient(clientName(client)), (provide) => ({ client, provide }))
    )
    const clientFibers = yield* Effect.forEach(clients, ({ client, provide }) =>
      Effect.forkChild(provide(runClient(run, workload, recorder, client)))
    )
    const faults = runFaults(plan, groups)
    const asBackground = yield* asClient("background")
    const background = asBackground(Effect.suspend(() => workload.background ?? Effect.void))
    const endOfFaults = Effect.all([Effect.sleep(plan.durationMillis), faults], { concurrency: "unbounded" })
    // This never succeeds. It runs the background task, and ends the run at once if that or a client fails.
    const firstFailure = Effect.andThen(
      Effect.all([background, Fiber.joinAll(clientFibers)], { concurrency: "unbounded" }),
      Effect.never
    )
    yield* Effect.raceAllFirst([endOfFaults, firstFailure])

    yield* Effect.forEach(targets, Nemesis.healAll, { discard: true })
    // A cluster that has lost the disks of a majority cannot recover. Just check that it remains safe.
    if (!targets.every(({ stores }) => stores.haveQuorum())) return yield* Effect.sleep(Run.recoveryMillis)
    for (const target of targets) yield* SimulatedCluster.recoverApp(run, target)
    for (const target of targets) yield* SimulatedCluster.recover(target)

    const lastRequests = yield* Effect.forkChild(sendLastRequests(clientFibers))
    yield* Run.everyCallEnds(run, lastRequests, answerMillis)

    if (service.stateMachine === undefined) return
    // Only engines at the same log index are compared, so give the followers time to apply the last commands.
    yield* Effect.sleep("1 second")
    for (const { comparison } of groups)
      yield* Run.failIf(run, yield* comparison.findDifference, "Divergence")
  })

/** Injects the faults of each group into its cluster. */
const runFaults = (plan: Plan, groups: ReadonlyArray<Group>) =>
  Effect.forEach(
    groups,
    ({ groupId, target }) =>
      Nemesis.run(
        target,
        plan.faults.filter((fault) => fault.groupId === groupId)
      ),
    { concurrency: "unbounded", discard: true }
  )

/** Waits for the fibers of `runClient`, and runs the last requests that they return. */
const sendLastRequests = <E, R>(clientFibers: ReadonlyArray<Fiber.Fiber<Effect.Effect<void, E, R>>>) =>
  Effect.flatMap(Fiber.joinAll(clientFibers), (requests) =>
    Effect.forEach(requests, (request) => request, { concurrency: "unbounded", discard: true })
  )

/**
 * Sends one request after the other until the plan's duration has passed. Returns an Effect to run after the
 * recovery, which sends requests until one succeeds. Without that check, a service that answers nobody would
 * pass, because its history is linearizable.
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
  const meanPauseMillis = (1_000 * plan.clients) / plan.operationsPerSecond
  let requestCount = 0
  const send = Effect.suspend(() => {
    const input = workload.next({ rng, client, count: requestCount })
    requestCount += 1
    // Only the clerk knows what became of its earlier attempts, so no error proves that the request has had
    // no effect.
    const operation = { client, input, output: (output: Output) => output, didNotHappen: () => false }
    return Effect.result(recorder.record(clerk(input), operation))
  })
  while ((yield* Clock.currentTimeMillis) < plan.durationMillis) {
    yield* send
    // Pause for at least a millisecond, so that virtual time advances even if requests take no time.
    const pauseMillis = run.isStorm ? 0 : Math.ceil(meanPauseMillis * 2 * rng.next())
    yield* Effect.sleep(pauseMillis || 1)
  }

  // A clerk without retries may need a try for each node, so failures are tolerated for half of
  // `answerMillis`.
  const sendUntilAnswered = Effect.gen(function* () {
    const deadlineMillis = (yield* Clock.currentTimeMillis) + answerMillis / 2
    let result = yield* send
    while (result._tag === "Failure") {
      if ((yield* Clock.currentTimeMillis) >= deadlineMillis) {
        const error = Cause.pretty(Cause.fail(result.failure))
        yield* Run.failIf(
          run,
          `after the faults, the requests of client ${client} still fail: ${error}`,
          "Liveness"
        )
      }
      result = yield* Effect.delay(send, retryMillis)
    }
  })
  // Another fiber runs this Effect, so it must bring this client's services along.
  return Effect.provideContext(sendUntilAnswered, yield* Effect.context())
})

/** Fails the run if the clients' operations are not linearizable, or if the checker has given up on them. */
const checkHistory = <State, Input, Output>(
  { history, testbed }: Run.Run<History.Operation<Input, Output>>,
  model: Linearizability.Model<State, Input, Output>
): Effect.Effect<void> => {
  const verdict = Linearizability.check(model, history())
  if (verdict._tag === "Linearizable") return Effect.void
  // Show the events up to the return of the operation that could not be linearized. The last events of the
  // run would say nothing about a wrong answer in its middle.
  const overdue = verdict._tag === "NotLinearizable" ? verdict.counterexample.overdue : undefined
  const events = testbed.trace.story(shownEvents, (overdue?.returnNanos ?? Infinity) / 1_000_000)
  const detail = Linearizability.render(model, verdict)
  return Effect.die(
    testbed.failures.fail({ property: verdict._tag === "TooHard" ? "TooHard" : "History", detail, events })
  )
}
