/**
 * The scripted demo: it starts a cluster, writes keys on one node and reads them from another, kills the leader, checks that no
 * data is lost, and restarts the killed node. It fails if one of its checks fails.
 */
import * as Monotonic from "@effect-raft/core/Monotonic"
import * as Bytes from "effect/Bytes"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as SubscriptionRef from "effect/SubscriptionRef"
import { fail } from "../ExitCode.ts"
import * as Store from "../client/Store.ts"
import * as Cluster from "../cluster/Cluster.ts"
import type { ClusterPlan } from "../cluster/ClusterPlan.ts"
import * as NodeProcess from "../cluster/NodeProcess.ts"
import * as StatusBoard from "../cluster/StatusBoard.ts"
import * as StoryKeys from "./StoryKeys.ts"

/** With fewer nodes, the cluster could not continue after the loss of one. */
export const fewestNodes = 3

/** The arguments of every step. */
interface Stage {
  readonly narrator: Narrator
  readonly cluster: Cluster.Cluster
  readonly keys: StoryKeys.StoryKeys
}

/** Runs the demo on the cluster of this plan. */
export const tell = Effect.fnUntraced(function* (
  plan: ClusterPlan,
  keys: StoryKeys.StoryKeys,
  flags: ReadonlyArray<string>
) {
  const narrator = yield* make
  const stage: Stage = { narrator, keys, cluster: yield* Cluster.make(plan, flags) }
  yield* chapters(stage).pipe(Effect.catch((error) => narrator.check("", error.message, false)))
  const broken = narrator.broken()
  if (broken.length === 0) return yield* Console.log("\nall checks passed")
  return yield* fail(
    ["these checks failed:", ...broken, `The nodes' logs are ${plan.directory}/*.log`].join("\n  ")
  )
}, Effect.scoped)

const chapters = Effect.fnUntraced(function* (stage: Stage) {
  yield* start(stage)
  const leader = yield* elect(stage, stage.cluster.members)
  const survivors = stage.cluster.members.filter((member) => member !== leader)
  const [writer, reader] = yield* twoOf(survivors)
  yield* write(stage, writer)
  yield* readBack(stage, reader)
  yield* failOver(stage, leader, survivors)
  yield* readBack(stage, writer)
  yield* comeBack(stage, leader)
  yield* stop(stage)
})

const twoOf = ([first, second]: ReadonlyArray<Cluster.Member>) =>
  first === undefined || second === undefined
    ? Effect.fail(fail(`the demo needs ${fewestNodes} nodes`))
    : Effect.succeed([first, second] as const)

const start = Effect.fnUntraced(function* ({ narrator, cluster }: Stage) {
  yield* narrator.narrate(
    "start",
    `${cluster.members.length} nodes, each a process; their data is in ${cluster.plan.directory}`
  )
  for (const member of cluster.members) yield* member.start
  yield* Effect.forEach(
    cluster.members,
    (member) =>
      Effect.andThen(member.ready, narrator.narrate("", `${member.plan.id} is ready: ${member.plan.url}`)),
    { concurrency: "unbounded", discard: true }
  )
})

const elect = Effect.fnUntraced(function* ({ narrator }: Stage, members: ReadonlyArray<Cluster.Member>) {
  const status = yield* StatusBoard.awaitLeader(members)
  const leader = members.find(({ plan }) => plan.id === status.nodeId)
  if (leader === undefined)
    return yield* fail(`${status.nodeId} is the leader, but not a node of this cluster`)
  yield* narrator.narrate("elect", `${leader.plan.id} is the leader in term ${status.term}`)
  return leader
})

const write = Effect.fnUntraced(function* ({ narrator, keys }: Stage, through: Cluster.Member) {
  const count = keys.pairs.length
  yield* narrator.narrate(
    "write",
    `${count} ${count === 1 ? "key" : "keys"} ${keys.origin}, through ${through.plan.id}, a follower`
  )
  for (const { key, value } of keys.pairs) {
    const revision = yield* Store.use({ endpoints: [through.plan.url] }, (kv) => kv.put(key, value))
    yield* narrator.narrate("", `${key} = ${StoryKeys.show(value)}, revision ${revision}`)
  }
})

const readBack = Effect.fnUntraced(function* ({ narrator, keys }: Stage, from: Cluster.Member) {
  const expected = StoryKeys.lastOfEach(keys.pairs)
  let equal = 0
  for (const { key, value } of expected) {
    const found = Option.getOrUndefined(yield* Store.use({ endpoints: [from.plan.url] }, (kv) => kv.get(key)))
    if (found !== undefined && Bytes.Equivalence(found.value, value)) equal++
    else {
      const what = found === undefined ? "nothing" : StoryKeys.show(found.value)
      yield* narrator.check(
        "",
        `${from.plan.id} answers ${key} with ${StoryKeys.show(value)}, not with ${what}`,
        false
      )
    }
  }
  yield* narrator.check(
    "read",
    `${equal} of ${expected.length} from ${from.plan.id} are as written`,
    equal === expected.length
  )
})

const failOver = Effect.fnUntraced(function* (
  stage: Stage,
  leader: Cluster.Member,
  survivors: ReadonlyArray<Cluster.Member>
) {
  const { narrator } = stage
  const life = yield* SubscriptionRef.get(leader.life)
  const pid = life._tag === "Running" ? ` (pid ${life.process.pid})` : ""
  yield* narrator.narrate("kill", `${leader.plan.id}, the leader${pid}, with SIGKILL`)
  const killedMillis = yield* Monotonic.currentMillis
  yield* leader.kill("SIGKILL")
  const ending = yield* leader.ended
  yield* narrator.check("", `${leader.plan.id} was ${NodeProcess.describe(ending)}`, ending.by === "SIGKILL")
  const successor = yield* elect(stage, survivors)
  yield* writeOn(stage, successor)
  const outageMillis = (yield* Monotonic.currentMillis) - killedMillis
  yield* narrator.narrate("", `${seconds(outageMillis)} from the kill to the first write after it`)
})

/** Writes the last key once more: its value stays, its revision grows. */
const writeOn = Effect.fnUntraced(function* ({ narrator, keys }: Stage, through: Cluster.Member) {
  const last = keys.pairs.at(-1)
  if (last === undefined) return
  const revision = yield* Store.use({ endpoints: [through.plan.url] }, (kv) => kv.put(last.key, last.value))
  yield* narrator.narrate("write", `${last.key} again, revision ${revision}`)
})

const comeBack = Effect.fnUntraced(function* (stage: Stage, member: Cluster.Member) {
  yield* stage.narrator.narrate("restart", `${member.plan.id}, on its old directory`)
  yield* member.start
  yield* member.ready
  yield* StatusBoard.awaitLeader(stage.cluster.members)
  yield* readBack(stage, member)
})

const stop = Effect.fnUntraced(function* ({ narrator, cluster }: Stage) {
  yield* narrator.narrate("stop", "all nodes")
  const endings = yield* Effect.forEach(
    cluster.members,
    (member) => Effect.andThen(member.kill("SIGTERM"), member.ended),
    { concurrency: "unbounded" }
  )
  for (const [at, ending] of endings.entries()) {
    const id = cluster.members[at]?.plan.id ?? ""
    yield* narrator.check("", `${id} ${NodeProcess.describe(ending)}`, ending.by === 0)
  }
})

/** Prints each step with the time since the start, and collects the checks that failed. */
export interface Narrator {
  /** Prints a step. An empty headline continues the previous step. */
  readonly narrate: (headline: string, text: string) => Effect.Effect<void>
  /** Prints the result of a check. */
  readonly check: (headline: string, claim: string, held: boolean) => Effect.Effect<void>
  /** The checks that failed. */
  readonly broken: () => ReadonlyArray<string>
}

const make: Effect.Effect<Narrator> = Effect.gen(function* () {
  const beganMillis = yield* Monotonic.currentMillis
  const broken: Array<string> = []
  const narrate = Effect.fnUntraced(function* (headline: string, text: string) {
    const elapsedMillis = (yield* Monotonic.currentMillis) - beganMillis
    yield* Console.log(`[${seconds(elapsedMillis).padStart(6)}] ${headline.padEnd(8)} ${text}`)
  })
  return {
    narrate,
    check: (headline, claim, held) => {
      if (!held) broken.push(claim)
      return narrate(headline, held ? claim : `FAILED: ${claim}`)
    },
    broken: () => broken
  }
})

/** "0.71 s". */
const seconds = (millis: number): string => `${(millis / 1000).toFixed(2)} s`
