/**
 * Simulated runs with callers and idempotency keys. The clients behave like pages: they repeat an unanswered
 * command with its key at another node, while their access is revoked and granted. They use only the typed
 * methods, so they know no format of the log.
 */
import * as Caller from "@effect-raft/core/Caller"
import type { NodeId } from "@effect-raft/core/Identity"
import { type RaftError, specificOf } from "@effect-raft/core/RaftError"
import { Linearizability } from "@effect-raft/testing"
import type { Cluster } from "@effect-raft/testing/internal/cluster/TestCluster"
import { makeRng, type Rng } from "@effect-raft/testing/internal/Rng"
import * as DrawPlan from "@effect-raft/testing/internal/simulation/DrawPlan"
import type { Plan } from "@effect-raft/testing/internal/simulation/Plan"
import * as Simulation from "@effect-raft/testing/internal/simulation/Simulation"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { type Attempt, check, type Request } from "./JournalModel.ts"
import { InMemory, InSql, operatorId, toOwner } from "./Journals.ts"
import * as Seeds from "./Seeds.ts"
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"

const machines = { "in memory": InMemory, "in SQL": InSql }
type Kind = keyof typeof machines

type Methods = InMemory["Service"]
type Nodes = Cluster<unknown, unknown, Methods> & { readonly machine: typeof InMemory }

/** One web user has the id of a client, and another that of the operator. */
const owners: ReadonlyArray<Caller.Caller> = [
  Caller.web("ann"),
  { kind: "client", id: "ann" },
  Caller.web(operatorId),
  Caller.web(null)
]

interface Journal {
  readonly owner: Caller.Caller
  readonly commands: Array<Request>
  readonly recorder: Linearizability.Recorder<Request, string>
}

/** Anonymous callers need this form of a key. */
const toUuid = (series: number, number: number): string =>
  `0000000${series}-0000-4000-8000-${String(number).padStart(12, "0")}`

const drawRequest = (rng: Rng, { commands, owner }: Journal): Request => {
  if (rng.happens(0.2)) return { method: rng.happens(0.9) ? "Read" : "ReadFor", by: "owner", text: "" }
  const keyed = commands.filter(({ key }) => key !== undefined)
  if (keyed.length > 0 && rng.happens(0.4)) {
    // The latest command may still be on its way, and an old one may be in a snapshot.
    const earlier = rng.happens(0.5) ? keyed.at(-1)! : rng.oneOf(keyed)
    return rng.happens(0.15) ? { ...earlier, text: `x${earlier.text}` } : earlier
  }
  const by = rng.happens(0.65) ? "owner" : rng.oneOf(["operator", "process"] as const)
  const method = by === "owner" && rng.happens(0.95) ? "Write" : "WriteFor"
  const mark = rng.oneOf(method === "Write" ? ["", "", "?", "?", "-"] : ["+", "+", "-"])
  // All owners use the same keys. An operator writes to all journals, and needs a series for each.
  const key = toUuid(by === "owner" ? 0 : owners.indexOf(owner), commands.length)
  commands.push({ method, by, text: `${commands.length}${mark};`, key: rng.happens(0.85) ? key : undefined })
  return commands.at(-1)!
}

const callMethod = (
  cluster: Nodes,
  nodeId: NodeId,
  rng: Rng,
  owner: string,
  { key, method, text }: Request
): Effect.Effect<string, RaftError | "Declined"> => {
  const methods = cluster.methods(nodeId)
  const options = { idempotencyKey: key, exactlyOnce: rng.happens(0.5) }
  switch (method) {
    case "Write":
      return methods.Write({ text }, options)
    case "WriteFor":
      return methods.WriteFor({ owner, text }, options)
    case "ReadFor":
      return methods.ReadFor({ owner })
    case "Read": {
      if (rng.happens(0.3)) return methods.Read()
      // The first answer of a live query is linearizable too. A remote client takes a different path to it.
      const { Read } = rng.happens(0.5) ? methods : cluster.remote(cluster.machine, nodeId)
      return Effect.map(Stream.runHead(Read.changes()), Option.getOrThrow)
    }
  }
}

/** Turns the errors that the model predicts into outputs. No fault makes a valid call invalid. */
const toOutput = (error: RaftError | "Declined"): Effect.Effect<string, RaftError> => {
  if (error === "Declined") return Effect.succeed(error)
  const { _tag } = specificOf(error.reason)
  if (_tag === "AccessDenied" || _tag === "IdempotencyKeyReused") return Effect.succeed(_tag)
  return _tag.startsWith("Invalid") ? Effect.die(error) : Effect.fail(error)
}

const send = (
  cluster: Nodes,
  nodeId: NodeId,
  rng: Rng,
  client: number,
  { owner, recorder }: Journal,
  input: Request
) => {
  const callers = { owner, operator: { kind: "client", id: operatorId }, process: undefined } as const
  const call = callMethod(cluster, nodeId, rng, toOwner(owner), input).pipe(
    Effect.provideService(Caller.Current, callers[input.by]),
    Effect.catch(toOutput)
  )
  return recorder.record(call, {
    client,
    input,
    output: (reply) => reply,
    didNotHappen: ({ outcome }) => outcome === "none"
  })
}

const runClient = Effect.fnUntraced(function* (
  cluster: Nodes,
  plan: Plan,
  journals: ReadonlyArray<Journal>,
  client: number
) {
  const rng = makeRng(`${plan.seed}/caller/${client}`)
  const intervalMillis = (1_000 * plan.clients) / plan.operationsPerSecond
  let unanswered: { readonly journal: Journal; readonly request: Request } | undefined
  while ((yield* Clock.currentTimeMillis) < plan.durationMillis) {
    const journal = unanswered?.journal ?? rng.oneOf(journals)
    const request = unanswered?.request ?? drawRequest(rng, journal)
    // After the short timeout, a retry races with its first attempt.
    const timeoutMillis = rng.happens(0.15) ? rng.within([1, 20]) : Math.min(plan.requestTimeoutMillis, 1_500)
    const sent = send(cluster, rng.oneOf(cluster.nodeIds), rng, client, journal, request)
    const isAnswered = yield* Effect.isSuccess(Effect.timeout(sent, timeoutMillis))
    unanswered =
      !isAnswered && request.key !== undefined && rng.happens(0.9) ? { journal, request } : undefined
    yield* Effect.sleep(Math.ceil((unanswered === undefined ? 2 * intervalMillis : 20) * rng.next()))
  }
})

/** How often the attempts of the journals have reached each situation. */
const countSituations = (histories: ReadonlyArray<ReadonlyArray<Attempt>>) => {
  const toResult = ({ outcome }: Attempt) =>
    outcome._tag !== "Ok" ? outcome._tag : outcome.output.endsWith(";") ? "Success" : outcome.output
  const calls = histories.flatMap((attempts) => {
    const keyed = attempts.filter(({ input }) => input.key !== undefined && input.method === "Write")
    return Array.from(Map.groupBy(keyed, ({ input }) => input.key).values(), (ofKey) => ({
      ...ofKey[0]!.input,
      results: ofKey.map(toResult).join()
    }))
  })
  const matching = (pattern: RegExp) => calls.filter(({ results }) => pattern.test(results))
  const usedKeys = matching(/Success/).map(({ key }) => key)
  return {
    answers: histories.flat().filter(({ outcome }) => outcome._tag === "Ok").length,
    retriesAfterUnknown: matching(/Unknown.*Success/).length,
    retriesAfterSuccess: matching(/Success.*Success/).length,
    retriesAfterError: matching(/Declined.*Declined/).length,
    retriesAfterRevoking: matching(/Success.*Success/).filter(({ text }) => text.includes("-")).length,
    grantsAfterDenial: matching(/AccessDenied.*Success/).length,
    reusedKeys: matching(/IdempotencyKeyReused/).length,
    sharedKeys: usedKeys.length - new Set(usedKeys).size
  }
}

/** Returns the failure, if any, and how often the run has reached each situation that matters here. */
export const run = (kind: Kind, plan: Plan, trace = false) => {
  const histories: Array<ReadonlyArray<Attempt>> = []

  const checkJournals = Effect.fnUntraced(function* (cluster: Nodes, journals: ReadonlyArray<Journal>) {
    const rng = makeRng(`${plan.seed}/last reads`)
    for (const journal of journals) {
      const last = yield* cluster.awaitLeader().pipe(
        Effect.flatMap((leader) =>
          send(cluster, leader, rng, 0, journal, { method: "ReadFor", by: "process", text: "" })
        ),
        // A fault may still cause a change of leader.
        Effect.retry({ times: 10, schedule: Schedule.spaced("1 second") })
      )
      histories.push(yield* journal.recorder.operations)
      const problem = check(histories.at(-1)!, last)
      if (problem !== undefined) return `the journal of ${toOwner(journal.owner)} ends as ${last} ${problem}`
    }
    return undefined
  }, Effect.orDie)

  const start = Effect.fnUntraced(function* (cluster: Nodes) {
    const journals = yield* Effect.forEach(owners, (owner) =>
      Effect.map(Linearizability.makeRecorder<Request, string>(), (recorder): Journal => ({
        owner,
        recorder,
        commands: []
      }))
    )
    const clients = Array.from({ length: plan.clients }, (_, client) =>
      runClient(cluster, plan, journals, client)
    )
    // Remote clients draw their backoff from `Random`.
    const seeded = Random.withSeed(`${plan.seed}/callers`)
    const running = yield* Effect.forkScoped(seeded(Effect.all(clients, { concurrency: "unbounded" })))
    return Effect.andThen(Fiber.join(running), seeded(checkJournals(cluster, journals)))
  })

  const report = TestStopwatch.whileStopped(() =>
    Simulation.runApplication(
      { machines: [machines[kind]], workloads: [] },
      plan,
      { checksHandlers: true, trace },
      (cluster) => start({ ...cluster, machine: machines[kind] } as Nodes)
    )
  )
  const { snapshotsInstalled, truncations } = report.counters
  const reached = {
    // A run that loses most of its disks cannot recover, so only the simulator's own checks apply to it.
    recoveredRuns: Number(histories.length > 0),
    ...countSituations(histories),
    truncations,
    snapshotsInstalled
  }
  return { ...report, reached }
}

/**
 * Slow links, slow disks and constant faults let few commands through, so only every fourth run keeps them.
 */
export const drawPlan = (seed: number): Plan => {
  const bounds = { durationMillis: 5_000, clients: 8, operationsPerSecond: 80 }
  if (seed % 4 === 0) return DrawPlan.draw(`callers ${seed}`, bounds)
  const plan = DrawPlan.draw(`callers ${seed}`, { ...bounds, size: 3, withDatabase: seed % 2 === 0 })
  return {
    ...plan,
    requestTimeoutMillis: 400,
    network: {
      ...plan.network,
      delayMillis: [1, 15],
      loss: plan.network.loss / 10,
      heldRequests: 0,
      heldReplies: 0
    },
    config: { ...plan.config, maxInflightEntries: 10_000 },
    faults: plan.faults.filter((_, at) => at % Math.ceil(plan.faults.length / 6) === 0),
    diskMillis: plan.diskMillis.map((millis) => Math.min(millis, 10))
  }
}

export const runSeeds = (kind: Kind, runs: number) =>
  Seeds.runSeeds(runs, (seed, trace) => run(kind, drawPlan(seed), trace))
