/**
 * The guides about groups. The blocks of "Sharding" start groups, and those of "Split a group" split them
 * while clients write.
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

const cases = [
  { kind: "SQL", nodeIds: ["n1", "n2", "n3"], before: 1, after: 2, rows: 200_000 },
  { kind: "memory", nodeIds: ["n1"], before: 2, after: 4, rows: 3000 }
] as const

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

const setUp = Effect.fnUntraced(function* ({ after, before, kind, nodeIds }: (typeof cases)[number]) {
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
  // The mistake that the procedure must find.
  edit("Tally.ts", "key: `vote/${song}`", 'key: song === "keyless" ? undefined : `vote/${song}`')

  const sharding = yield* Shell.page("docs/guides/machines/sharding.md")
  const split = yield* Shell.page("docs/guides/machines/split-a-group.md")
  const blocks = new Map([
    ...shardingBlocks.map((name) => [name, sharding.next()] as const),
    ...splitBlocks.map((name) => [name, split.next()] as const)
  ])
  const variables = `${blocks.get("variables")}\nold=${before} new=${after} nodes=(${nodeIds.join(" ")})\n`
  const run = (name: (typeof shardingBlocks | typeof splitBlocks)[number]) => {
    const code = blocks
      .get(name)!
      .replace(/(?<=\.ts |"count":)[12]/, (count) => String(count === "1" ? before : after))
    return shell.paste(variables + code)
  }

  const machine = (kind === "SQL" ? InSql.Tally : InMemory.Tally) as typeof InSql.Tally
  const positionsOf = (index: number) => nodeIds.map((_, at) => 1 + index * nodeIds.length + at)
  const connect = Effect.fnUntraced(function* (count: number) {
    class Votes extends Groups.Service<Votes>()("app/Votes", { machine, count }) {}
    const endpoints = (index: number) => positionsOf(index).map((at) => shell.address(200 + at))
    return Context.get(
      yield* Layer.build(NodeRaft.layerClient(Votes, { endpoints, timeout: "1 minute" })),
      Votes
    )
  })
  const at = (index: number, ...args: ReadonlyArray<string>) =>
    InProcess.run([...args, "--endpoint", positionsOf(index).map(shell.url).join()])
  const awaitReady = (count: number) =>
    Effect.forEach(Array.range(1, count * nodeIds.length), shell.untilReady)
  return { at, awaitReady, connect, run, shell }
})

for (const each of cases) {
  const { after, before, kind, nodeIds, rows } = each
  Command.scenario(`${kind}: a split from ${before} to ${after} groups loses and repeats nothing`, () =>
    Effect.gen(function* () {
      const { at, awaitReady, connect, run, shell } = yield* setUp(each)
      let oldNodes = (yield* run("start")).started
      yield* awaitReady(before)
      const old = yield* connect(before)
      for (const { Shard } of old.all)
        yield* Command.until(
          Effect.map(Shard(), ({ count, phase }) => count === before && phase === "sealed")
        )
      expect((yield* run("open")).output).toContain(`Group: 0-of-${before}`)
      for (const { Open } of old.all.slice(1)) yield* Open({ count: before })

      if (kind === "SQL")
        for (let first = 0; first < rows; first += 5000) {
          const numbers = `WITH n(i) AS (SELECT ${first} UNION ALL SELECT i + 1 FROM n LIMIT 5000)`
          yield* at(0, "sql", "--write", `${numbers} INSERT INTO songs SELECT 'row ' || i, 1 FROM n`)
        }
      else {
        const songs = Array.makeBy(rows, (i) => `row ${i}`)
        yield* Effect.forEach(songs, (song) => old.forKey(song).Vote({ song }), { concurrency: 64 })
      }

      // Each writer votes once for song after song, and repeats a vote with its key until it succeeds.
      const fleet = { votes: old, isWriting: true, longestMillis: 0 }
      const acknowledged: Array<{ readonly song: string; readonly idempotencyKey: string }> = []
      const vote = ({ idempotencyKey, song }: (typeof acknowledged)[number]) =>
        Effect.suspend(() => fleet.votes.forKey(song).Vote({ song }, { idempotencyKey }))
      const writeOne = Effect.gen(function* () {
        const write = { song: randomUUID(), idempotencyKey: randomUUID() }
        const beganMillis = yield* Clock.currentTimeMillis
        yield* Effect.retry(Effect.timeout(vote(write), "2 seconds"), Schedule.spaced("200 millis"))
        fleet.longestMillis = Math.max(fleet.longestMillis, (yield* Clock.currentTimeMillis) - beganMillis)
        acknowledged.push(write)
      })
      const writer = Effect.repeat(Effect.delay(writeOne, "50 millis"), { while: () => fleet.isWriting })
      const writers = yield* Effect.forkChild(Effect.replicateEffect(writer, 8, { concurrency: 8 }))
      const awaitWrites = Effect.suspend(() => {
        const { length } = acknowledged
        return Command.until(Effect.sync(() => acknowledged.length >= length + 50))
      })
      yield* awaitWrites

      const untilNewGroupsStart = Effect.gen(function* () {
        yield* run("seal")
        for (const call of [old.all[0]!.Vote, old.all[0]!.Votes])
          expect((yield* Effect.flip<unknown, Error, never>(call({ song: "Help" }))).message).toContain(
            `0-of-${before} is sealed`
          )
        const { output } = yield* run("backUp")
        const indexes = [...output.matchAll(/sealed at index (\d+), backup at index (\d+)/g)]
        expect(indexes.filter(([, sealed, saved]) => Number(saved) >= Number(sealed))).toHaveLength(before)
        yield* Shell.kill(oldNodes, "SIGTERM")
        yield* run("restore")
        return (yield* run("startNew")).started[0]!
      })

      yield* old.forKey("keyless").VoteLater({ song: "keyless", seconds: 3600 })
      const keyless = JSON.parse((yield* run("findKeyless")).output) as { readonly id: string }
      if (kind === "memory") {
        // An operator who overlooks that item finds it in step 3, and goes back.
        const abandoned = yield* untilNewGroupsStart
        expect((yield* run("verify")).output).toContain("timers and jobs: 2 of 1")
        yield* Shell.kill([abandoned], "SIGTERM")
        yield* shell.paste(`rm -r *.backup data/votes/*-of-${after}`)
        oldNodes = (yield* run("start")).started
        yield* awaitReady(before)
        yield* run("goBack")
        yield* awaitWrites
        fleet.longestMillis = 0
      }
      yield* at(Groups.indexOf("keyless", before), "schedule", "cancel", keyless.id)

      // These timers are due, so a new group would fire them before Prune if it were not paused.
      for (const index of old.all.keys()) yield* at(index, "schedule", "pause", "--name", "Vote")
      const timed = Array.makeBy(100, (i) => `timed ${i}`)
      for (const song of timed) yield* old.forKey(song).VoteLater({ song, seconds: 0 })
      expect((yield* run("findKeyless")).output).toBe("")

      const main = yield* untilNewGroupsStart
      const votes = yield* connect(after)
      if (nodeIds.length > 1) {
        const isPruning = Effect.map(votes.all[1]!.Shard(), ({ phase }) => phase === "pruning")
        yield* Command.until(isPruning)
        const leader = /"leader": "(n\d)"/.exec((yield* at(1, "status", "--json")).outputLines.join())![1]!
        process.kill(
          Number(new RegExp(`Group 1 on ${leader}: process (\\d+)`).exec(main.stdout())![1]),
          "SIGKILL"
        )
        expect(yield* isPruning, "the leader was killed during step 3").toBe(true)
        yield* shell.start("node.ts", leader, "1", String(after))
      }
      expect((yield* run("verify")).output).toMatch(/^keys: (\d+) of \1; timers and jobs: 100 of 100$/m)
      fleet.votes = votes
      yield* run("resume")
      yield* awaitWrites
      fleet.isWriting = false
      yield* Fiber.join(writers)
      yield* Console.log(
        `${kind}: writes paused for ${fleet.longestMillis} ms; ${acknowledged.length} acknowledged`
      )

      yield* Effect.forEach(acknowledged, vote, { concurrency: 16 })
      for (const index of votes.all.keys())
        yield* Command.until(
          Effect.map(
            at(index, "schedule", "list", "--json"),
            ({ outputLines }) => outputLines[0] === '{"items":[]}'
          )
        )
      const songs = [...timed, ...acknowledged.map(({ song }) => song)]
      const tallies = yield* Effect.forEach(songs, (song) => votes.forKey(song).Votes({ song }), {
        concurrency: 16
      })
      expect(new Set(tallies)).toEqual(new Set([1]))
      // With the song "keyless". So no group has kept a song of another.
      const sizes = yield* Effect.forEach(votes.all, ({ Size }) => Size())
      expect(sizes.reduce((sum, size) => sum + size)).toBe(rows + songs.length + 1)

      for (const { all } of [old, yield* connect(before)])
        expect((yield* Effect.flip(all[0]!.Vote({ song: "Help" }))).message).toContain(
          `Set the client's count to ${after}`
        )
      const misdirected = yield* at(1, "call", "Vote", '{"song":"Help"}')
      expect([misdirected.code, misdirected.errorLines.join()]).toEqual([
        2,
        expect.stringContaining("does not own this key")
      ])
      yield* (yield* run("client")).started[0]!.waitForOutput(/votes for Help: 2\nsongs in each group/)
      if (nodeIds.length > 1)
        yield* Command.until(
          Effect.map(at(1, "member", "list"), ({ outputLines }) => /n2 .*leader/.test(outputLines.join("\n")))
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
    yield* (yield* start("groups-in-one-process.ts")).waitForOutput(/Help: 1[^]*Jolene: 1[^]*Help: 2/)
  })
)
