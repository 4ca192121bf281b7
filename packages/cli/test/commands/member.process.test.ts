/** Changing the members of a running cluster by the commands. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import { atTerminal } from "../support/AtTerminal.ts"

/** The flags of a node that joins a cluster: those of its place, without `--member`. */
const joining = ({ flags }: Serving.NodeSpec) => {
  const members = flags.indexOf("--member")
  return [...flags.slice(0, members), "--join"]
}

/** The rows of a table without its heading, each split into its columns. */
const rowsOf = ({ outputLines }: InProcess.Ended) =>
  outputLines
    .join("\n")
    .split("\n")
    .filter((line) => /^n\d+ {2}/.test(line))
    .map((line) => line.split(/ {2,}/))

describe("effect-raft member", () => {
  scenario(
    "grows a cluster from one to three members, replaces two members in one change, and removes members",
    () =>
      Effect.gen(function* () {
        const places = yield* Serving.nodeSpecs(4)
        const [first, ...others] = places
        const alone = first!.flags.slice(0, first!.flags.indexOf("--member") + 2)
        yield* InProcess.serve({ ...first!, flags: alone })
        yield* Effect.forEach(others, (place) => InProcess.serve({ ...place, flags: joining(place) }))
        const endpoints = places.map(({ url }) => url).join(",")
        const cli = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", endpoints])
        const at = (name: string) => `${name}=127.0.0.1:${places.find(({ id }) => id === name)!.peerPort}`

        yield* Http.awaitReady(first!.url)
        expect((yield* cli("put", "k", "v")).code).toBe(0)
        expect((yield* cli("status")).errorLines.join()).toContain(
          "n2 is unhealthy: it is waiting to be added"
        )
        const added = yield* cli("member", "add", at("n2"))
        expect([added.code, added.errorLines]).toEqual([0, []])
        expect(added.outputLines.slice(0, 2)).toEqual(["n2 was added as a learner", "n2 is a voter"])

        expect((yield* cli("member", "add", at("n3"), "--learner")).code).toBe(0)
        const withLearner = rowsOf(yield* cli("member", "list"))
        expect(withLearner.map(([id, role]) => [id, role])).toEqual([
          ["n1", "voter"],
          ["n2", "voter"],
          ["n3", "learner"]
        ])
        const addedAgain = yield* cli("member", "add", at("n3"), "--timeout", "1000")
        expect(addedAgain.code).toBe(1)
        expect(addedAgain.outputLines.join()).toContain("`effect-raft member promote n3` makes it a voter")
        const keptLearner = yield* cli("member", "replace", at("n1"), at("n2"), "--remove", "n3")
        expect([keptLearner.code, keptLearner.errorLines.join()]).toEqual([
          2,
          expect.stringContaining("n3 is a learner")
        ])
        yield* Http.awaitPromotable(first!.url, "n3")
        const promoted = yield* cli("member", "promote", "n3")
        expect([promoted.code, promoted.errorLines]).toEqual([0, []])

        const replace = ["member", "replace", at("n2"), at("n3"), at("n4")]
        const unnamed = yield* cli(...replace)
        expect([unnamed.code, unnamed.outputLines, unnamed.errorLines]).toEqual([
          2,
          [`This removes n1 (127.0.0.1:${first!.peerPort}) from the cluster`],
          [expect.stringMatching(/Nothing was changed.* repeat the command with --remove n1$/)]
        ])
        expect((yield* cli(...replace, "--remove", "n1", "--remove", "n2")).code).toBe(2)
        expect(rowsOf(yield* cli("member", "list")).map(([id]) => id)).toEqual(["n1", "n2", "n3"])

        const replaced = yield* cli(...replace, "--remove", "n1")
        expect([replaced.code, replaced.errorLines]).toEqual([0, []])
        const after = rowsOf(yield* cli("member", "list"))
        expect(after.map(([id, role]) => [id, role])).toEqual([
          ["n2", "voter"],
          ["n3", "voter"],
          ["n4", "voter"]
        ])
        expect(after.flat().filter((word) => word === "leader")).toHaveLength(1)
        expect((yield* InProcess.run(["get", "k", "--endpoint", places[3]!.url])).bytes.toString()).toBe("v")

        expect((yield* cli("member", "remove", "n4")).code).toBe(0)
        const gone = yield* cli("member", "remove", "n4")
        expect(gone.code).toBe(1)
        expect(gone.errorLines.join()).toMatch(/n4 is not a member: it has been removed/)
      })
  )

  scenario(
    "at a terminal removes only the voters that were confirmed, even if another is added meanwhile",
    () =>
      Effect.gen(function* () {
        const places = yield* Serving.nodeSpecs(3)
        yield* Effect.forEach(places, (place) => InProcess.serve(place), { concurrency: 3 })
        const endpoint = ["--endpoint", places.map(({ url }) => url).join(",")]
        const member = (...args: ReadonlyArray<string>) => InProcess.run(["member", ...args, ...endpoint])
        const voters = Effect.map(member("list"), (ended) =>
          rowsOf(ended).flatMap(([id, role]) => (role === "voter" ? [id] : []))
        )
        const keepFirst = (answer: Effect.Effect<string>) =>
          atTerminal(["member", "replace", `n1=127.0.0.1:${places[0]!.peerPort}`, ...endpoint], answer)
        yield* Effect.forEach(places, ({ url }) => Http.awaitReady(url))
        yield* member("demote", "n3")

        for (const key of ["n", "return"]) expect((yield* keepFirst(Effect.succeed(key))).code).toBe(1)
        expect(yield* voters).toEqual(["n1", "n2"])

        // A new learner is promoted only once it has answered the leader.
        const promote = until(Effect.map(member("promote", "n3"), ({ code }) => code === 0))
        const raced = yield* keepFirst(Effect.as(promote, "y"))
        expect([raced.code, raced.errors]).toEqual([1, expect.stringContaining("it would also remove n3")])
        expect(yield* voters).toEqual(["n1", "n2", "n3"])

        const confirmed = yield* keepFirst(Effect.succeed("y"))
        expect([confirmed.code, confirmed.shown]).toEqual([0, expect.stringContaining("Remove n2, n3?")])
        expect(yield* voters).toEqual(["n1"])
      })
  )

  scenario("a removed node and the status say so, and only an edited list of members is warned of", () =>
    Effect.gen(function* () {
      const [first, second] = (yield* Serving.nodeSpecs(2)) as [Serving.NodeSpec, Serving.NodeSpec]
      const [kept, removed] = yield* Effect.forEach([first, second], (place) => InProcess.serve(place))
      yield* Http.awaitReady(second.url)
      yield* InProcess.run(["member", "remove", "n2", "--endpoint", first.url])
      yield* until(
        Effect.map(InProcess.run(["status", "-e", second.url]), ({ outputLines }) =>
          outputLines.join().includes("not a member")
        )
      )
      yield* Effect.andThen(kept!.stop, removed!.stop)
      const restarted = yield* InProcess.serve(second)
      yield* until(
        Effect.map(restarted.errorLines, (lines) => lines.join().includes("If it was removed, stop it"))
      )
      const { errorLines } = yield* InProcess.run(["status", "-e", second.url])
      expect(errorLines.join()).toContain("n2 is unhealthy: it is not a member")

      for (const more of [[], ["--member", "n3=127.0.0.1:1"]]) {
        const node = yield* InProcess.serve(first, more)
        expect((yield* node.errorLines).join().includes("The list is ignored")).toBe(more.length > 0)
        yield* node.stop
      }
    })
  )

  scenario("adds a voter again after its directory was lost", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(3)
      const [first, second, victim] = places as [Serving.NodeSpec, Serving.NodeSpec, Serving.NodeSpec]
      yield* Effect.forEach([first, second], (place) => InProcess.serve(place), { concurrency: 2 })
      const node = yield* InProcess.serve(victim)
      const cli = (...args: ReadonlyArray<string>) =>
        InProcess.run([...args, "--endpoint", `${first.url},${second.url}`])
      expect((yield* cli("put", "k", "v")).code).toBe(0)

      yield* node.stop
      NodeFs.rmSync(victim.directory, { recursive: true })
      yield* InProcess.serve(victim)
      yield* until(
        Effect.map(cli("member", "list"), ({ outputLines }) =>
          outputLines.join().includes("different directory")
        )
      )

      const added = yield* cli("member", "add", `${victim.id}=127.0.0.1:${victim.peerPort}`)
      expect([added.code, added.errorLines]).toEqual([0, []])
      expect((yield* InProcess.run(["get", "k", "--endpoint", victim.url])).bytes.toString()).toBe("v")
    })
  )

  scenario("with a node of another cluster names that cause, and does not advise to wait", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(2)
      const [ours, theirs] = places.map(({ id, peerPort }) => `${id}=127.0.0.1:${peerPort}`) as [
        string,
        string
      ]
      for (const [at, member] of [ours, theirs].entries()) {
        const flags = joining(places[at]!).toSpliced(-1, 1, "--member", member)
        yield* InProcess.serve({ ...places[at]!, flags })
      }
      for (const args of [
        ["replace", ours, theirs],
        ["promote", "n2"]
      ]) {
        const { code, errorLines } = yield* InProcess.run(["member", ...args, "--endpoint", places[0]!.url])
        expect([code, errorLines.join()]).toEqual([
          1,
          expect.stringMatching(
            /n2 .*is not receiving data: node n\d belongs to cluster \w+, node n\d to cluster/
          )
        ])
      }
    })
  )

  scenario("removes the leader, also if only its own address is given", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(3)
      yield* Effect.forEach(places, (place) => InProcess.serve(place))
      const endpoints = places.map(({ url }) => url).join(",")
      const listed = yield* InProcess.run(["member", "list", "--json", "--endpoint", endpoints])
      const { leader } = JSON.parse(listed.outputLines.join("")) as { readonly leader: string }
      const { url } = places.find(({ id }) => id === leader)!
      const removed = yield* InProcess.run([
        "member",
        "remove",
        leader,
        "--endpoint",
        url,
        "--timeout",
        "3000"
      ])
      expect([removed.code, removed.errorLines, rowsOf(removed).length]).toEqual([0, [], 2])
    })
  )

  scenario("reports that there is no leader and that nothing was changed if no node runs", () =>
    Effect.gen(function* () {
      const [place] = yield* Serving.nodeSpecs(1)
      const ended = yield* InProcess.run([
        "member",
        "remove",
        "n1",
        "--endpoint",
        place!.url,
        "--timeout",
        "1000"
      ])
      expect(ended.code).toBe(3)
      expect(ended.errorLines.join()).toMatch(/No leader found: .*ECONNREFUSED/)
    })
  )
})
