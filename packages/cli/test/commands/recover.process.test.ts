/**
 * Tests `effect-raft recover`, which turns the directory of one surviving node into a cluster of its own,
 * after the majority was lost for good. In each test, n1 survives a cluster of three. The nodes and the CLI
 * run in the test's process, with real files and sockets.
 *
 * Exit code 1 means that the directory cannot be used, and 2 means wrong usage.
 */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

/** The flags that confirm the removal of the lost members. */
const removeOthers = ["--remove", "n2", "--remove", "n3"]

/** The spec of n1 with only the first of its `--member` flags, which names n1 itself. */
const asOnlyMember = (spec: Serving.NodeSpec): Serving.NodeSpec => ({
  ...spec,
  flags: spec.flags.slice(0, spec.flags.indexOf("--member") + 2)
})

describe("effect-raft recover", () => {
  scenario(
    "makes a stopped survivor a cluster of one node that keeps its data, once the removals are confirmed",
    () =>
      Effect.gen(function* () {
        const specs = yield* Serving.nodeSpecs(3)
        const survivor = specs[0]!
        const nodes = yield* Effect.forEach(specs, (spec) => InProcess.serve(spec), {
          concurrency: "unbounded"
        })
        const cli = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", survivor.url])
        expect((yield* cli("put", "k", "v")).code).toBe(0)
        expect((yield* cli("get", "k")).bytes.toString()).toBe("v")

        const recover = (...args: ReadonlyArray<string>) =>
          InProcess.run(["recover", "--directory", survivor.directory, ...args])
        const address = ["--address", `127.0.0.1:${survivor.peerPort}`]

        // It refuses the directory of a running node.
        const busy = yield* recover("--force", ...removeOthers, ...address)
        expect(busy.code).toBe(1)
        expect(busy.errorLines.join()).toMatch(/is in use by .*stop that node first/)

        // With the nodes stopped, it needs --dry-run or --force, and a --remove for each lost member.
        yield* Effect.forEach(nodes, ({ stop }) => stop, { concurrency: "unbounded" })
        expect((yield* recover(...address)).code).toBe(2)
        const dryRun = yield* recover("--dry-run", ...address)
        expect(dryRun.outputLines.join("\n")).toMatch(
          /^dry run: nothing was written\n.*node: +n1 of cluster effect-raft/s
        )
        const unconfirmed = yield* recover("--force", "--remove", "n2", ...address)
        expect([unconfirmed.code, unconfirmed.errorLines.at(-1)]).toEqual([
          2,
          expect.stringMatching(/removal of n3 is not confirmed.* --remove n2 --remove n3$/)
        ])

        // The recovery names the members that it removes, and warns of lost writes.
        const done = yield* recover("--force", ...removeOthers, ...address)
        expect(done.outputLines[0]).toMatch(/^This removes n2 \(.*\), n3 \(.*\) from the cluster$/)
        expect(done.code).toBe(0)
        expect(done.errorLines.join("\n")).toMatch(
          /WARNING: acknowledged writes that are not in this log are lost/
        )

        // The survivor has the old data, and accepts writes on its own.
        yield* InProcess.serve(asOnlyMember(survivor))
        expect((yield* cli("get", "k")).bytes.toString()).toBe("v")
        expect((yield* cli("put", "k", "v2")).code).toBe(0)
        const [_heading, ...members] = (yield* cli("member", "list")).outputLines.join("\n").split("\n")
        expect(members).toHaveLength(1)
        expect(members[0]).toMatch(/^n1 +voter .* leader$/)
      })
  )

  scenario(
    "continues above the revisions and the term that only the lost nodes had, also after a restart",
    () =>
      Effect.gen(function* () {
        const specs = yield* Serving.nodeSpecs(3)
        const survivor = specs[0]!
        const other = specs[1]!
        const nodes = yield* Effect.forEach(specs, (spec) => InProcess.serve(spec), { concurrency: 3 })
        const statusAt = ({ url }: Serving.NodeSpec) =>
          Effect.map(Http.request("GET", `${url}/status`), ({ text }) => JSON.parse(text) as { term: number })

        // The survivor stops after one write. `Http.put` returns the revision of its write.
        const keptRevision = yield* Http.put(survivor.url, "kept", "v")
        expect((yield* InProcess.run(["get", "kept", "-e", survivor.url])).code).toBe(0)
        yield* nodes[0]!.stop

        // The other two advance by several terms and revisions, and are then lost. Each transfer begins a
        // term.
        for (let count = 0; count < 2; count++)
          expect((yield* InProcess.run(["transfer", "-e", other.url])).code).toBe(0)
        let highestRevision = 0
        for (let count = 0; count < 5; count++) highestRevision = yield* Http.put(other.url, "lost", "v")
        const { term: lostTerm } = yield* statusAt(other)
        yield* Effect.forEach(nodes.slice(1), ({ stop }) => stop, { concurrency: 2 })

        const done = yield* InProcess.run([
          "recover",
          "--directory",
          survivor.directory,
          "--force",
          ...removeOthers
        ])
        expect(done.outputLines.join("\n")).toMatch(/fencing tokens continue after \d+/)

        // Clients may have seen the lost revisions, so the survivor must not issue them again.
        for (let starts = 0; starts < 2; starts++) {
          const node = yield* InProcess.serve(asOnlyMember(survivor))
          const revision = yield* Http.put(survivor.url, "new", "v")
          expect(revision).toBeGreaterThan(highestRevision)
          highestRevision = revision
          expect((yield* statusAt(survivor)).term).toBeGreaterThan(lostTerm)
          // The old key keeps its revision.
          const { outputLines } = yield* InProcess.run(["get", "kept", "--json", "-e", survivor.url])
          expect(JSON.parse(String(outputLines))).toMatchObject({ revision: keptRevision })
          yield* node.stop
        }
      })
  )
})
