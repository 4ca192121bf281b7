/**
 * Simulated runs that test `allow` rules and idempotency keys under faults, with the state machine of
 * `Journals.ts`.
 *
 * The clients behave like web pages: they repeat an unanswered command with the same key at a random node,
 * while other commands revoke and grant their access. They use only the typed methods, and know nothing about
 * the log. Every attempt is recorded, and at the end the attempts on each journal are checked against
 * `JournalModel.ts`.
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
import * as TestStopwatch from "../../../../../tests/support/TestStopwatch.ts"

const machines = { "in memory": InMemory, "in SQL": InSql }
type Kind = keyof typeof machines

type Methods = InMemory["Service"]
type JournalCluster = Cluster<unknown, unknown, Methods> & { readonly machine: typeof InMemory }

/**
 * The callers who own a journal. They are easy to confuse on purpose: a web user and a client with the same
 * id, a web user with the operator's id, and an anonymous web user.
 */
const owners: ReadonlyArray<Caller.Caller> = [
  Caller.web("ann"),
  { kind: "client", id: "ann" },
  Caller.web(operatorId),
  Caller.web(null)
]

/** What the clients share about one journal. */
interface Journal {
  readonly owner: Caller.Caller
  /** The new commands that have been drawn so far. Retries are picked from these. */
  readonly commands: Array<Request>
  readonly recorder: Linearizability.Recorder<Request, string>
}

/** Makes an idempotency key. It looks like a UUID of version 4, which an anonymous caller's key must be. */
const toUuid = (series: number, number: number): string =>
  `0000000${series}-0000-4000-8000-${String(number).padStart(12, "0")}`

/**
 * Draws a new command, and adds it to the journal's `commands`. Its text is its number, perhaps a character
 * with a meaning (see `Journals.ts`), and a semicolon, such as "12?;".
 */
const drawNewCommand = (rng: Rng, { commands, owner }: Journal): Request => {
  const by = rng.happens(0.65) ? "owner" : rng.oneOf(["operator", "process"] as const)
  // Now and then an owner tries the operators' method, which must be denied.
  const method = by === "owner" && rng.happens(0.95) ? "Write" : "WriteFor"
  const sign = rng.oneOf(method === "Write" ? ["", "", "?", "?", "-"] : ["+", "+", "-"])
  // All owners use the same series of keys, which the cluster must keep apart by their callers. The operator
  // and the process write to all journals, so they need a series for each.
  const series = by === "owner" ? 0 : owners.indexOf(owner)
  const key = rng.happens(0.85) ? toUuid(series, commands.length) : undefined
  const command: Request = { method, by, text: `${commands.length}${sign};`, key }
  commands.push(command)
  return command
}

/** Draws a query, a repetition of an earlier command that has a key, or a new command. */
const drawRequest = (rng: Rng, journal: Journal): Request => {
  if (rng.happens(0.2)) return { method: rng.happens(0.9) ? "Read" : "ReadFor", by: "owner", text: "" }
  const keyed = journal.commands.filter(({ key }) => key !== undefined)
  if (keyed.length > 0 && rng.happens(0.4)) {
    // The latest command may still be on its way, and an old one may be in a snapshot.
    const earlier = rng.happens(0.5) ? keyed.at(-1)! : rng.oneOf(keyed)
    // Sometimes the key is misused for another text.
    return rng.happens(0.15) ? { ...earlier, text: `x${earlier.text}` } : earlier
  }
  return drawNewCommand(rng, journal)
}

/** Calls a request's method on a node. If there are several ways to do that, it draws one. */
const callMethod = (
  cluster: JournalCluster,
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

/**
 * Turns the errors that the model predicts into outputs. An `Invalid…` error is a defect, because no fault
 * can make a valid call invalid. All other errors come from faults, and remain failures.
 */
const toOutput = (error: RaftError | "Declined"): Effect.Effect<string, RaftError> => {
  if (error === "Declined") return Effect.succeed(error)
  const { _tag } = specificOf(error.reason)
  if (_tag === "AccessDenied" || _tag === "IdempotencyKeyReused") return Effect.succeed(_tag)
  return _tag.startsWith("Invalid") ? Effect.die(error) : Effect.fail(error)
}

/** Makes one attempt of a request as the caller that it names, and records it in the journal's history. */
const send = (
  cluster: JournalCluster,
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

/** One client, which sends one request after another to random nodes for the duration of the plan. */
const runClient = Effect.fnUntraced(function* (
  cluster: JournalCluster,
  plan: Plan,
  journals: ReadonlyArray<Journal>,
  client: number
) {
  const rng = makeRng(`${plan.seed}/caller/${client}`)
  const intervalMillis = (1_000 * plan.clients) / plan.operationsPerSecond
  /** The request that the next round repeats, if any. */
  let unanswered: { readonly journal: Journal; readonly request: Request } | undefined
  while ((yield* Clock.currentTimeMillis) < plan.durationMillis) {
    const journal = unanswered?.journal ?? rng.oneOf(journals)
    const request = unanswered?.request ?? drawRequest(rng, journal)
    // Sometimes the client gives up almost at once, so that its retry races with the first attempt.
    const timeoutMillis = rng.happens(0.15) ? rng.within([1, 20]) : Math.min(plan.requestTimeoutMillis, 1_500)
    const sent = send(cluster, rng.oneOf(cluster.nodeIds), rng, client, journal, request)
    const isAnswered = yield* Effect.isSuccess(Effect.timeout(sent, timeoutMillis))
    // Only a command with a key is safe to repeat.
    const willRetry = !isAnswered && request.key !== undefined && rng.happens(0.9)
    unanswered = willRetry ? { journal, request } : undefined
    // A retry follows quickly. Otherwise the pause is `intervalMillis` on average.
    const maxPauseMillis = willRetry ? 20 : 2 * intervalMillis
    yield* Effect.sleep(Math.ceil(maxPauseMillis * rng.next()))
  }
})

/** "Success", the name of a predicted error, or for an attempt without an answer "Unknown" or "Fail". */
const describeResult = ({ outcome }: Attempt): string => {
  if (outcome._tag !== "Ok") return outcome._tag
  // A successful write replies with the journal, and each text in it ends with a semicolon.
  return outcome.output.endsWith(";") ? "Success" : outcome.output
}

/**
 * Groups the attempts of `Write` on one journal by their keys. Returns the first request of each key, with
 * the results of all its attempts, such as "Unknown,Success".
 */
const summarizeKeyedWrites = (attempts: ReadonlyArray<Attempt>) => {
  const keyed = attempts.filter(({ input }) => input.key !== undefined && input.method === "Write")
  const byKey = Map.groupBy(keyed, ({ input }) => input.key)
  return Array.from(byKey.values(), (attemptsOfKey) => ({
    ...attemptsOfKey[0]!.input,
    results: attemptsOfKey.map(describeResult).join()
  }))
}

/** Counts the situations that the attempts have reached. `histories` has the attempts of each journal. */
const countSituations = (histories: ReadonlyArray<ReadonlyArray<Attempt>>) => {
  const writes = histories.flatMap(summarizeKeyedWrites)
  const matching = (pattern: RegExp) => writes.filter(({ results }) => pattern.test(results))
  const usedKeys = matching(/Success/).map(({ key }) => key)
  return {
    answers: histories.flat().filter(({ outcome }) => outcome._tag === "Ok").length,
    retriesAfterUnknown: matching(/Unknown.*Success/).length,
    retriesAfterSuccess: matching(/Success.*Success/).length,
    retriesAfterError: matching(/Declined.*Declined/).length,
    retriesAfterRevoking: matching(/Success.*Success/).filter(({ text }) => text.includes("-")).length,
    grantsAfterDenial: matching(/AccessDenied.*Success/).length,
    reusedKeys: matching(/IdempotencyKeyReused/).length,
    // How often an owner has succeeded with a key with which another owner has succeeded too.
    sharedKeys: usedKeys.length - new Set(usedKeys).size
  }
}

const run = (kind: Kind, plan: Plan, trace: boolean) => {
  /** The attempts of each journal that `checkJournals` has got to. */
  const histories: Array<ReadonlyArray<Attempt>> = []

  /**
   * Runs after the cluster has recovered. It reads each journal a last time, and checks its history.
   * Describes the first problem, or returns `undefined`.
   */
  const checkJournals = Effect.fnUntraced(function* (
    cluster: JournalCluster,
    journals: ReadonlyArray<Journal>
  ) {
    const rng = makeRng(`${plan.seed}/last reads`)
    for (const journal of journals) {
      const lastJournal = yield* cluster.awaitLeader().pipe(
        Effect.flatMap((leader) =>
          send(cluster, leader, rng, 0, journal, { method: "ReadFor", by: "process", text: "" })
        ),
        // A fault may still cause a change of leader.
        Effect.retry({ times: 10, schedule: Schedule.spaced("1 second") })
      )
      const attempts = yield* journal.recorder.operations
      histories.push(attempts)
      const problem = check(attempts, lastJournal)
      if (problem !== undefined)
        return `the journal of ${toOwner(journal.owner)} ends as ${lastJournal} ${problem}`
    }
    return undefined
  }, Effect.orDie)

  /** Starts the clients. Returns the final check, which first waits for them to finish. */
  const startClients = Effect.fnUntraced(function* (cluster: JournalCluster) {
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
      (cluster) => startClients({ ...cluster, machine: machines[kind] } as JournalCluster)
    )
  )

  const { snapshotsInstalled, truncations } = report.counters
  const reached = {
    // A run that loses the disks of a majority cannot recover, so the simulator skips `checkJournals`.
    recoveredRuns: Number(histories.length > 0),
    ...countSituations(histories),
    truncations,
    snapshotsInstalled
  }
  return { failure: report.failure, reached }
}

/**
 * Draws the cluster and the faults of a run. Slow links, slow disks and constant faults let few commands
 * through, so only every fourth seed keeps the plan as it was drawn. The others get three nodes with fast
 * links and disks, and fewer faults.
 */
const drawPlan = (seed: number): Plan => {
  const bounds = { durationMillis: 5_000, clients: 8, operationsPerSecond: 80 }
  if (seed % 4 === 0) return DrawPlan.draw(`callers ${seed}`, bounds)
  const plan = DrawPlan.draw(`callers ${seed}`, { ...bounds, size: 3, withDatabase: seed % 2 === 0 })
  // Keep at most six faults, evenly spread over the list.
  const faultStride = Math.ceil(plan.faults.length / 6)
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
    faults: plan.faults.filter((_, at) => at % faultStride === 0),
    diskMillis: plan.diskMillis.map((millis) => Math.min(millis, 10))
  }
}

export const runInMemory = (seed: number, trace: boolean) => run("in memory", drawPlan(seed), trace)
export const runInSql = (seed: number, trace: boolean) => run("in SQL", drawPlan(seed), trace)
