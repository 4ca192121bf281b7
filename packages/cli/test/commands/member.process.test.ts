/**
 * Tests the subcommands of `effect-raft member`, which change the members of a running cluster. The nodes and
 * the CLI run in the test's process, with real files and sockets.
 */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as NodeFs from "node:fs"
import * as ExitCode from "../../src/ExitCode.ts"
import { scenario, until } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"
import { atTerminal } from "../support/AtTerminal.ts"

/** The node as the CLI names a member: `ID=ADDRESS`. */
const memberOf = ({ id, peerPort }: Serving.NodeSpec) => `${id}=127.0.0.1:${peerPort}`

/** A spec's flags without the `--member` flags, which come last. */
const flagsWithoutMembers = ({ flags }: Serving.NodeSpec) => flags.slice(0, flags.indexOf("--member"))

/** Starts the node with itself as the only member. On an empty directory, it creates a cluster. */
const serveAlone = (spec: Serving.NodeSpec) =>
  InProcess.serve({ ...spec, flags: [...flagsWithoutMembers(spec), "--member", memberOf(spec)] })

/** Starts the node with `--join`. On an empty directory, it waits to be added to a cluster. */
const serveJoining = (spec: Serving.NodeSpec) =>
  InProcess.serve({ ...spec, flags: [...flagsWithoutMembers(spec), "--join"] })

/** The rows of the printed table of members, each split into its columns. The first two are id and role. */
const rowsOf = ({ outputLines }: InProcess.Ended) =>
  outputLines
    .join("\n")
    .split("\n")
    .filter((line) => /^n\d+ {2}/.test(line))
    .map((line) => line.split(/ {2,}/))

/**
 * Starts n1 as a cluster of its own, and writes the value "v" to the key "k". Also starts n2, n3 and n4,
 * which wait to be added. `cli` runs the CLI with all four as its endpoints, and `member` is `memberOf` for
 * an id. `restartN1Joining` gives n1 the settings with which its cluster may grow.
 */
const startOneVoterAndThreeWaiting = Effect.gen(function* () {
  const specs = yield* Serving.nodeSpecs(4)
  const specOf = (id: string) => specs.find((spec) => spec.id === id)!
  const n1 = yield* serveAlone(specOf("n1"))
  yield* Effect.forEach(specs.slice(1), (spec) => serveJoining(spec))
  const endpoints = specs.map(({ url }) => url).join(",")
  const cli = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", endpoints])
  yield* Http.awaitReady(specOf("n1").url)
  expect((yield* cli("put", "k", "v")).code).toBe(0)
  const restartN1Joining = n1.stop.pipe(
    Effect.andThen(serveJoining(specOf("n1"))),
    Effect.andThen(Http.awaitReady(specOf("n1").url))
  )
  return { cli, restartN1Joining, specOf, member: (id: string) => memberOf(specOf(id)) }
})

/** Repeats `readLines` until its lines contain the text. If they never do, the test times out. */
const expectEventually = (readLines: Effect.Effect<ReadonlyArray<unknown>>, text: string) =>
  until(Effect.map(readLines, (lines) => lines.join().includes(text)))

const outputOf = (run: Effect.Effect<InProcess.Ended>) => Effect.map(run, ({ outputLines }) => outputLines)

describe("effect-raft member", () => {
  // These steps share one cluster, because it takes many seconds to start.
  scenario("grows a cluster from one voter to three, replaces a voter, and removes one", () =>
    Effect.gen(function* () {
      const { cli, member, restartN1Joining, specOf } = yield* startOneVoterAndThreeWaiting
      expect((yield* cli("status")).errorLines.join()).toContain("n2 is unhealthy: it is waiting to be added")

      // While n1 lists only itself, it refuses a second member, and says how to restart it.
      const refused = yield* cli("member", "add", member("n2"))
      expect([refused.code, refused.errorLines.join()]).toEqual([
        ExitCode.failed,
        expect.stringContaining("Restart n1 on its directory with --join in place of --member")
      ])
      yield* restartN1Joining

      // `add` makes n2 a learner, and waits until it has become a voter.
      const added = yield* cli("member", "add", member("n2"))
      expect([added.code, added.errorLines]).toEqual([0, []])
      expect(added.outputLines.slice(0, 2)).toEqual(["n2 was added as a learner", "n2 is a voter"])

      // With --learner, n3 stays a learner.
      expect((yield* cli("member", "add", member("n3"), "--learner")).code).toBe(0)
      const withLearner = rowsOf(yield* cli("member", "list"))
      expect(withLearner.map(([id, role]) => [id, role])).toEqual([
        ["n1", "voter"],
        ["n2", "voter"],
        ["n3", "learner"]
      ])

      // A second `add` waits in vain for its promotion.
      const addedAgain = yield* cli("member", "add", member("n3"), "--timeout", "1000")
      expect(addedAgain.code).toBe(ExitCode.failed)
      expect(addedAgain.outputLines.join()).toContain("`effect-raft member promote n3` makes it a voter")

      // `replace` refuses to remove a learner.
      const keptLearner = yield* cli("member", "replace", member("n1"), member("n2"), "--remove", "n3")
      expect([keptLearner.code, keptLearner.errorLines.join()]).toEqual([
        ExitCode.usage,
        expect.stringContaining("n3 is a learner")
      ])

      // Once n3 has caught up, `promote` works.
      yield* Http.awaitPromotable(specOf("n1").url, "n3")
      const promoted = yield* cli("member", "promote", "n3")
      expect([promoted.code, promoted.errorLines]).toEqual([0, []])

      // `replace` lists the new voters. It changes nothing unless --remove names exactly those that it drops.
      const replace = ["member", "replace", member("n2"), member("n3"), member("n4")]
      const unconfirmed = yield* cli(...replace)
      expect([unconfirmed.code, unconfirmed.outputLines, unconfirmed.errorLines]).toEqual([
        ExitCode.usage,
        [`This removes n1 (127.0.0.1:${specOf("n1").peerPort}) from the cluster`],
        [expect.stringMatching(/Nothing was changed.* repeat the command with --remove n1$/)]
      ])
      expect((yield* cli(...replace, "--remove", "n1", "--remove", "n2")).code).toBe(ExitCode.usage)
      expect(rowsOf(yield* cli("member", "list")).map(([id]) => id)).toEqual(["n1", "n2", "n3"])

      // n4 replaces n1, and receives the data.
      const replaced = yield* cli(...replace, "--remove", "n1")
      expect([replaced.code, replaced.errorLines]).toEqual([0, []])
      const newMembers = rowsOf(yield* cli("member", "list"))
      expect(newMembers.map(([id, role]) => [id, role])).toEqual([
        ["n2", "voter"],
        ["n3", "voter"],
        ["n4", "voter"]
      ])
      expect(newMembers.flat().filter((word) => word === "leader")).toHaveLength(1)
      expect((yield* InProcess.run(["get", "k", "--endpoint", specOf("n4").url])).bytes.toString()).toBe("v")

      // A member can be removed only once.
      expect((yield* cli("member", "remove", "n4")).code).toBe(0)
      const gone = yield* cli("member", "remove", "n4")
      expect(gone.code).toBe(ExitCode.failed)
      expect(gone.errorLines.join()).toMatch(/n4 is not a member: it has been removed/)
    })
  )

  scenario(
    "replace at a terminal removes only the voters that the operator has confirmed, even if another is added meanwhile",
    () =>
      Effect.gen(function* () {
        const specs = yield* Serving.nodeSpecs(3)
        yield* Effect.forEach(specs, (spec) => InProcess.serve(spec), { concurrency: 3 })
        const endpoint = ["--endpoint", specs.map(({ url }) => url).join(",")]
        const member = (...args: ReadonlyArray<string>) => InProcess.run(["member", ...args, ...endpoint])
        const voters = Effect.map(member("list"), (ended) =>
          rowsOf(ended).flatMap(([id, role]) => (role === "voter" ? [id] : []))
        )
        /**
         * Runs a `replace` that keeps only n1. While it asks for confirmation, `answer` runs, and returns the
         * key that the operator presses.
         */
        const keepOnlyN1 = (answer: Effect.Effect<string>) =>
          atTerminal(["member", "replace", memberOf(specs[0]!), ...endpoint], answer)
        yield* Effect.forEach(specs, ({ url }) => Http.awaitReady(url))
        yield* member("demote", "n3")

        // The operator declines, with "n" or by accepting the default.
        for (const key of ["n", "return"])
          expect((yield* keepOnlyN1(Effect.succeed(key))).code).toBe(ExitCode.failed)
        expect(yield* voters).toEqual(["n1", "n2"])

        // While the operator is asked about n2, someone else makes n3 a voter again. The promotion is
        // repeated until it succeeds, because a new learner is promoted only once it has answered the leader.
        const promote = until(Effect.map(member("promote", "n3"), ({ code }) => code === 0))
        const raced = yield* keepOnlyN1(Effect.as(promote, "y"))
        expect([raced.code, raced.errors]).toEqual([
          ExitCode.failed,
          expect.stringContaining("it would also remove n3")
        ])
        expect(yield* voters).toEqual(["n1", "n2", "n3"])

        // The operator confirms both.
        const confirmed = yield* keepOnlyN1(Effect.succeed("y"))
        expect([confirmed.code, confirmed.shown]).toEqual([0, expect.stringContaining("Remove n2, n3?")])
        expect(yield* voters).toEqual(["n1"])
      })
  )

  scenario(
    "after a removal, the removed node says that it is no member, and the other warns only of edited --member flags",
    () =>
      Effect.gen(function* () {
        const [first, second] = (yield* Serving.nodeSpecs(2)) as [Serving.NodeSpec, Serving.NodeSpec]
        const kept = yield* InProcess.serve(first)
        const removed = yield* InProcess.serve(second)
        yield* Http.awaitReady(second.url)

        // Remove n2, and wait until it knows.
        yield* InProcess.run(["member", "remove", "n2", "--endpoint", first.url])
        const status = InProcess.run(["status", "-e", second.url])
        yield* expectEventually(outputOf(status), "not a member")

        // Restarted on its own, n2 gives advice in its log, and is reported as unhealthy.
        yield* kept.stop
        yield* removed.stop
        const restarted = yield* InProcess.serve(second)
        yield* expectEventually(restarted.errorLines, "If it was removed, stop it")
        const { errorLines } = yield* status
        expect(errorLines.join()).toContain("n2 is unhealthy: it is not a member")

        // The original --member flags of n1 still list n2, which is normal and causes no warning.
        const unedited = yield* InProcess.serve(first)
        expect((yield* unedited.errorLines).join()).not.toContain("The list is ignored")
        yield* unedited.stop

        // A further --member suggests that the operator expects the flag to add a node.
        const edited = yield* InProcess.serve(first, ["--member", "n3=127.0.0.1:1"])
        expect((yield* edited.errorLines).join()).toContain("The list is ignored")
        yield* edited.stop
      })
  )

  scenario("adds a voter again after its directory was lost", () =>
    Effect.gen(function* () {
      const specs = yield* Serving.nodeSpecs(3)
      const [first, second, victim] = specs as [Serving.NodeSpec, Serving.NodeSpec, Serving.NodeSpec]
      yield* Effect.forEach([first, second], (spec) => InProcess.serve(spec), { concurrency: 2 })
      const node = yield* InProcess.serve(victim)
      const cli = (...args: ReadonlyArray<string>) =>
        InProcess.run([...args, "--endpoint", `${first.url},${second.url}`])
      expect((yield* cli("put", "k", "v")).code).toBe(0)

      // The voter comes back with an empty directory, and the cluster notices that.
      yield* node.stop
      NodeFs.rmSync(victim.directory, { recursive: true })
      yield* InProcess.serve(victim)
      yield* expectEventually(outputOf(cli("member", "list")), "different directory")

      const added = yield* cli("member", "add", memberOf(victim))
      expect([added.code, added.errorLines]).toEqual([0, []])
      expect((yield* InProcess.run(["get", "k", "--endpoint", victim.url])).bytes.toString()).toBe("v")
    })
  )

  scenario("replace and promote say that a node belongs to another cluster, and do not advise to wait", () =>
    Effect.gen(function* () {
      const [ours, theirs] = (yield* Serving.nodeSpecs(2)) as [Serving.NodeSpec, Serving.NodeSpec]
      // n1 creates its cluster, and is restarted with the flag that lets the cluster grow.
      yield* (yield* serveAlone(ours)).stop
      yield* serveJoining(ours)
      yield* serveAlone(theirs)

      // `replace` gets as far as adding n2 as a learner, so that `promote` has one to work on.
      for (const args of [
        ["replace", memberOf(ours), memberOf(theirs)],
        ["promote", "n2"]
      ]) {
        const { code, errorLines } = yield* InProcess.run(["member", ...args, "--endpoint", ours.url])
        expect([code, errorLines.join()]).toEqual([
          ExitCode.failed,
          expect.stringMatching(
            /n2 .*is not receiving data: node n\d belongs to cluster \w+, node n\d to cluster/
          )
        ])
        expect(errorLines.join()).not.toMatch(/wait|caught up|catch up|try again/i)
      }
    })
  )

  scenario("removes the leader, even if the leader is the only endpoint", () =>
    Effect.gen(function* () {
      const specs = yield* Serving.nodeSpecs(3)
      yield* Effect.forEach(specs, (spec) => InProcess.serve(spec))
      const endpoints = specs.map(({ url }) => url).join(",")
      const listed = yield* InProcess.run(["member", "list", "--json", "--endpoint", endpoints])
      const { leader } = JSON.parse(listed.outputLines.join("")) as { readonly leader: string }
      const { url } = specs.find(({ id }) => id === leader)!
      const flags = ["--endpoint", url, "--timeout", "3000"]
      const removed = yield* InProcess.run(["member", "remove", leader, ...flags])
      expect([removed.code, removed.errorLines]).toEqual([0, []])
      expect(rowsOf(removed), "the remaining members").toHaveLength(2)
    })
  )

  scenario("exits with 3, and reports that there is no leader, if no node is running", () =>
    Effect.gen(function* () {
      const spec = (yield* Serving.nodeSpecs(1))[0]!
      const flags = ["--endpoint", spec.url, "--timeout", "1000"]
      const ended = yield* InProcess.run(["member", "remove", "n1", ...flags])
      expect(ended.code).toBe(ExitCode.unavailable)
      expect(ended.errorLines.join()).toMatch(/No leader found: .*ECONNREFUSED/)
    })
  )
})
