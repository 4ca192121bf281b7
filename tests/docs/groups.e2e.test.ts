/**
 * Tests the guides about _groups_, which are separate Raft clusters that divide the keys among them. The
 * shell blocks of sharding.md start groups in real processes, and those of split-a-group.md split them while
 * clients write.
 *
 * The application is examples/groups. It counts votes for songs, and a song's name is its key. A split has
 * the four steps of the guide:
 *
 * 1. _Seal_ the old groups, so that they deny reads and writes of songs.
 * 2. Back them up, and restore each backup into the new groups that inherit its keys.
 * 3. Start the new groups, which _prune_: each deletes the songs and timers that belong to the others.
 * 4. Open the new groups, and resume their schedules.
 *
 * Timers need a key too, or pruning leaves them in every group. The test plants one such _keyless_ timer,
 * which the guide's commands must find.
 */
import { randomUUID } from "node:crypto"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { Groups } from "@effect-raft/core"
import { NodeRaft } from "@effect-raft/node"
import { expect } from "@effect/vitest"
import { Array, Clock, Console, Context, Effect, Fiber, Layer, Schedule } from "effect"
import * as InMemory from "../../examples/groups/MemoryTally.ts"
import * as InSql from "../../examples/groups/Tally.ts"
import * as Command from "../support/Command.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Shell from "../support/Shell.ts"

/**
 * Each case splits `oldCount` groups into `newCount`, and first loads `rows` songs. Each also has a mishap:
 *
 * - With the SQL machine, a leader is killed while its group prunes. The many rows make pruning last long
 *   enough for that.
 * - With the in-memory state machine, the operator overlooks the keyless timer, and has to abandon the first
 *   attempt.
 */
const cases = [
  { kind: "SQL", nodeIds: ["n1", "n2", "n3"], oldCount: 1, newCount: 2, rows: 200_000 },
  { kind: "memory", nodeIds: ["n1"], oldCount: 2, newCount: 4, rows: 3000 }
] as const

/** Our names for the shell blocks of the two guides, in the order in which each page has them. */
const shardingBlocks = ["start", "open"] as const
const splitBlocks = [
  "variables",
  "findKeyless",
  "seal",
  "backUp",
  "restore",
  "startNew",
  "verify",
  "resume",
  "client",
  "goBack"
] as const

/** The example's process number n listens for clients at port 7200 + n, which is at the offset 200 + n. */
const clientPortsOffset = 200

/**
 * Copies the example into a temporary directory, adapts it and the guides' blocks to a case, and returns the
 * means to operate it. It starts no process.
 */
const setUp = Effect.fnUntraced(function* ({ kind, newCount, nodeIds, oldCount }: (typeof cases)[number]) {
  const files = ["Shard", "Tally", "MemoryTally", "places", "node", "main", "client"]
  const shell = yield* Shell.open(files.map((name) => `examples/groups/${name}.ts`))
  const pathOf = (file: string) => NodePath.join(shell.directory, file)
  const edit = (file: string, from: string, to: string) => {
    const text = NodeFs.readFileSync(pathOf(file), "utf8")
    expect(text).toContain(from)
    NodeFs.writeFileSync(pathOf(file), text.replace(from, to))
  }
  if (kind === "memory") NodeFs.renameSync(pathOf("MemoryTally.ts"), pathOf("Tally.ts"))
  edit("places.ts", '["n1", "n2", "n3"]', JSON.stringify(nodeIds))
  // A busy host must not make the commands that load the rows miss their deadline.
  edit("node.ts", "  nodeId,\n", '  nodeId, config: { electionTimeout: "2 seconds" },\n')
  // Plant the bug that the guide's commands must find: the timer for the song "keyless" gets no key.
  edit("Tally.ts", "key: `vote/${song}`", 'key: song === "keyless" ? undefined : `vote/${song}`')
  yield* shell.bundle("node.ts")

  const sharding = yield* Shell.page("docs/guides/machines/sharding.md")
  const split = yield* Shell.page("docs/guides/machines/split-a-group.md")
  const blocks = new Map([
    ...shardingBlocks.map((name) => [name, sharding.next()] as const),
    ...splitBlocks.map((name) => [name, split.next()] as const)
  ])
  // Each block runs in a new bash, so it is preceded by the guide's variables and functions, and by this
  // case's values.
  const variables = `${blocks.get("variables")}\nold=${oldCount} new=${newCount} nodes=(${nodeIds.join(" ")})\n`
  /**
   * Runs a block. The guides split 1 group into 2, so these counts are replaced where a block spells them
   * out, as in `node main.ts 2` and `{"count":1}`.
   */
  const runBlock = (name: (typeof shardingBlocks | typeof splitBlocks)[number]) => {
    const code = blocks
      .get(name)!
      .replace(/(?<=\.ts |"count":)[12]/, (count) => String(count === "1" ? oldCount : newCount))
    return shell.paste(variables + code)
  }

  // Both state machines have the same commands and queries.
  const machine = (kind === "SQL" ? InSql.Tally : InMemory.Tally) as typeof InSql.Tally
  /**
   * The example numbers its processes from 1, group after group, and derives their ports from these numbers.
   */
  const processNumbersOf = (group: number) =>
    nodeIds.map((_, nodeIndex) => 1 + group * nodeIds.length + nodeIndex)
  /** Makes a client that expects `count` groups. */
  const connect = Effect.fnUntraced(function* (count: number) {
    class Votes extends Groups.Service<Votes>()("app/Votes", { machine, count }) {}
    const endpoints = (group: number) =>
      processNumbersOf(group).map((n) => shell.address(clientPortsOffset + n))
    return Context.get(
      yield* Layer.build(NodeRaft.layerClient(Votes, { endpoints, timeout: "1 minute" })),
      Votes
    )
  })
  /** Runs a subcommand of the CLI at the group with this index. */
  const runCli = (group: number, ...args: ReadonlyArray<string>) =>
    InProcess.run([...args, "--endpoint", processNumbersOf(group).map(shell.url).join()])
  /** Waits until all nodes of `count` groups are ready. */
  const awaitReady = (count: number) =>
    Effect.forEach(Array.range(1, count * nodeIds.length), shell.untilReady)
  return { awaitReady, connect, runBlock, runCli, shell }
})

/** A client of all groups. `all` lists them, and `forKey` picks the one that owns a song. */
type Client = Effect.Success<ReturnType<Effect.Success<ReturnType<typeof setUp>>["connect"]>>

interface Write {
  readonly song: string
  readonly idempotencyKey: string
}

/**
 * Starts eight writers. Each votes for one new song after another, and retries a vote with the same
 * idempotency key until it succeeds. So every acknowledged song must end up with exactly one vote.
 */
const startWriters = Effect.fnUntraced(function* (client: Client) {
  const state = {
    /** The test replaces this with a client of the new groups. */
    client,
    isWriting: true,
    /** The longest time that a write has taken, with its retries. It is only logged. */
    longestMillis: 0
  }
  const acknowledged: Array<Write> = []
  const vote = ({ idempotencyKey, song }: Write) =>
    Effect.suspend(() => state.client.forKey(song).Vote({ song }, { idempotencyKey }))
  const writeOne = Effect.gen(function* () {
    const write = { song: randomUUID(), idempotencyKey: randomUUID() }
    const beganMillis = yield* Clock.currentTimeMillis
    yield* Effect.retry(Effect.timeout(vote(write), "2 seconds"), Schedule.spaced("200 millis"))
    state.longestMillis = Math.max(state.longestMillis, (yield* Clock.currentTimeMillis) - beganMillis)
    acknowledged.push(write)
  })
  const writer = Effect.repeat(Effect.delay(writeOne, "50 millis"), { while: () => state.isWriting })
  const fiber = yield* Effect.forkChild(Effect.replicateEffect(writer, 8, { concurrency: 8 }))
  /** Waits until 50 more writes have been acknowledged. */
  const awaitProgress = Effect.suspend(() => {
    const target = acknowledged.length + 50
    return Command.until(Effect.sync(() => acknowledged.length >= target))
  })
  /** Lets each writer finish its current write, and waits for that. */
  const stop = Effect.suspend(() => {
    state.isWriting = false
    return Fiber.join(fiber)
  })
  return { acknowledged, awaitProgress, state, stop, vote }
})

for (const testCase of cases) {
  const { kind, newCount, nodeIds, oldCount, rows } = testCase
  const hasFollowers = nodeIds.length > 1
  Command.scenario(
    `${kind}: a split from ${oldCount} to ${newCount} groups neither loses nor repeats a write or a timer`,
    () =>
      Effect.gen(function* () {
        const { awaitReady, connect, runBlock, runCli, shell } = yield* setUp(testCase)

        // Start the old groups. An empty group is sealed once it knows the count. The guide opens only the
        // first one.
        let oldProcesses = (yield* runBlock("start")).started
        yield* awaitReady(oldCount)
        const oldGroups = yield* connect(oldCount)
        for (const { Shard } of oldGroups.all)
          yield* Command.until(
            Effect.map(Shard(), ({ count, phase }) => count === oldCount && phase === "sealed")
          )
        expect((yield* runBlock("open")).output).toContain(`Group: 0-of-${oldCount}`)
        for (const { Open } of oldGroups.all.slice(1)) yield* Open({ count: oldCount })

        // Load the songs, and start the writers, which continue throughout the split.
        if (kind === "SQL") {
          const batchSize = 5000
          for (let first = 0; first < rows; first += batchSize) {
            const numbers = `WITH n(i) AS (SELECT ${first} UNION ALL SELECT i + 1 FROM n LIMIT ${batchSize})`
            yield* runCli(0, "sql", "--write", `${numbers} INSERT INTO songs SELECT 'row ' || i, 1 FROM n`)
          }
        } else {
          const songs = Array.makeBy(rows, (i) => `row ${i}`)
          yield* Effect.forEach(songs, (song) => oldGroups.forKey(song).Vote({ song }), { concurrency: 64 })
        }
        const writers = yield* startWriters(oldGroups)
        yield* writers.awaitProgress

        /**
         * Follows the guide from the seal to the start of the new groups. Returns the process of `main.ts`,
         * which runs their nodes.
         */
        const sealAndStartNewGroups = Effect.gen(function* () {
          yield* runBlock("seal")
          const { Vote, Votes } = oldGroups.all[0]!
          for (const call of [Vote, Votes]) {
            const refusal = yield* Effect.flip<unknown, Error, never>(call({ song: "Help" }))
            expect(refusal.message).toContain(`0-of-${oldCount} is sealed`)
          }
          const { output } = yield* runBlock("backUp")
          const backups = [...output.matchAll(/sealed at index (\d+), backup at index (\d+)/g)]
          const completeBackups = backups.filter(([, sealed, saved]) => Number(saved) >= Number(sealed))
          expect(completeBackups).toHaveLength(oldCount)
          yield* Shell.kill(oldProcesses, "SIGTERM")
          yield* runBlock("restore")
          return (yield* runBlock("startNew")).started[0]!
        })

        // Set the keyless timer. The guide's first check finds it, and in the end the operator cancels it.
        yield* oldGroups.forKey("keyless").VoteLater({ song: "keyless", seconds: 3600 })
        const keyless = JSON.parse((yield* runBlock("findKeyless")).output) as { readonly id: string }
        if (kind === "memory") {
          // This operator overlooks it at first. Step 3 then counts it in two new groups, so the operator
          // goes back to the old groups.
          const abandoned = yield* sealAndStartNewGroups
          expect((yield* runBlock("verify")).output).toContain("timers and jobs: 2 of 1")
          yield* Shell.kill([abandoned], "SIGTERM")
          yield* shell.paste(`rm -r *.backup data/votes/*-of-${newCount}`)
          oldProcesses = (yield* runBlock("start")).started
          yield* awaitReady(oldCount)
          yield* runBlock("goBack")
          yield* writers.awaitProgress
          writers.state.longestMillis = 0
        }
        yield* runCli(Groups.indexOf("keyless", oldCount), "schedule", "cancel", keyless.id)

        // Set 100 timers with keys, which are due at once, and keep the old groups from firing them. If a new
        // group did not start with its schedule paused, it would fire them before it had pruned.
        for (const group of oldGroups.all.keys()) yield* runCli(group, "schedule", "pause", "--name", "Vote")
        const timedSongs = Array.makeBy(100, (i) => `timed ${i}`)
        for (const song of timedSongs) yield* oldGroups.forKey(song).VoteLater({ song, seconds: 0 })
        expect((yield* runBlock("findKeyless")).output).toBe("")

        // Split the groups.
        const main = yield* sealAndStartNewGroups
        const newGroups = yield* connect(newCount)
        if (hasFollowers) {
          // Kill the leader of group 1 while that group prunes, and restart it. `main.ts` has logged its
          // process id.
          const isPruning = Effect.map(newGroups.all[1]!.Shard(), ({ phase }) => phase === "pruning")
          yield* Command.until(isPruning)
          const status = (yield* runCli(1, "status", "--json")).outputLines.join()
          const leader = /"leader": "(n\d)"/.exec(status)![1]!
          const leaderPid = new RegExp(`Group 1 on ${leader}: process (\\d+)`).exec(main.stdout())![1]
          process.kill(Number(leaderPid), "SIGKILL")
          expect(yield* isPruning, "the leader was killed during step 3").toBe(true)
          yield* shell.start("node.ts", leader, "1", String(newCount))
        }
        // The new groups together have as many keys and timers as the old ones had.
        expect((yield* runBlock("verify")).output).toMatch(
          /^keys: (\d+) of \1; timers and jobs: 100 of 100$/m
        )

        // Open the new groups, and let the writers continue there for a while.
        writers.state.client = newGroups
        yield* runBlock("resume")
        yield* writers.awaitProgress
        yield* writers.stop
        const { acknowledged } = writers
        yield* Console.log(
          `${kind}: writes paused for ${writers.state.longestMillis} ms; ${acknowledged.length} acknowledged`
        )

        // Send every write again. The idempotency keys have moved with the data, so that must add no vote.
        // Once all timers have fired, each song of a writer or a timer has exactly one vote.
        yield* Effect.forEach(acknowledged, writers.vote, { concurrency: 16 })
        for (const group of newGroups.all.keys())
          yield* Command.until(
            Effect.map(
              runCli(group, "schedule", "list", "--json"),
              ({ outputLines }) => outputLines[0] === '{"items":[]}'
            )
          )
        const songs = [...timedSongs, ...acknowledged.map(({ song }) => song)]
        const tallies = yield* Effect.forEach(songs, (song) => newGroups.forKey(song).Votes({ song }), {
          concurrency: 16
        })
        expect(new Set(tallies)).toEqual(new Set([1]))

        // No group has kept a song of another, because the sizes add up. The extra 1 is the song "keyless".
        const sizes = yield* Effect.forEach(newGroups.all, ({ Size }) => Size())
        expect(sizes.reduce((sum, size) => sum + size)).toBe(rows + songs.length + 1)

        // A client with the old count is told the new one, whether it was made before the split or after it.
        for (const outdated of [oldGroups, yield* connect(oldCount)]) {
          const refusal = yield* Effect.flip(outdated.all[0]!.Vote({ song: "Help" }))
          expect(refusal.message).toContain(`Set the client's count to ${newCount}`)
        }

        // Group 1 does not own the song "Help", and refuses a vote for it.
        const misdirected = yield* runCli(1, "call", "Vote", '{"song":"Help"}')
        expect([misdirected.code, misdirected.errorLines.join()]).toEqual([
          2,
          expect.stringContaining("does not own this key")
        ])

        // The guide's client works with the new count. It votes twice for "Help", and the refused votes do
        // not count.
        const exampleClient = (yield* runBlock("client")).started[0]!
        yield* exampleClient.waitForOutput(/votes for Help: 2\nsongs in each group/)

        // The example prefers n2 as the leader of group 1, so n2 leads in the end, despite the crash.
        if (hasFollowers)
          yield* Command.until(
            Effect.map(runCli(1, "member", "list"), ({ outputLines }) =>
              /n2 .*leader/.test(outputLines.join("\n"))
            )
          )
      })
  )
}

Command.scenario("two groups in one process have their own states", () =>
  Effect.gen(function* () {
    const { start } = yield* Shell.open([
      "docs/snippets/Counter.ts",
      "docs/snippets/groups-in-one-process.ts"
    ])
    const running = yield* start("groups-in-one-process.ts")
    // The program increments the counter of each key's group. The two keys are in different groups, so a
    // shared state would give 1, 2 and 3.
    yield* running.waitForOutput(/Help: 1[^]*Jolene: 1[^]*Help: 2/)
  })
)
