/** A cluster that has lost its majority permanently is recovered from one survivor. */
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { scenario } from "../../../../tests/support/Command.ts"
import * as Http from "../../../../tests/support/Http.ts"
import * as InProcess from "../../../../tests/support/InProcess.ts"
import * as Serving from "../../../../tests/support/Serving.ts"

const others = ["--remove", "n2", "--remove", "n3"]

describe("effect-raft recover", () => {
  scenario("makes the survivor a cluster of one node with every entry of its log", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(3)
      const [survivor] = places
      const nodes = yield* Effect.forEach(places, (place) => InProcess.serve(place), {
        concurrency: "unbounded"
      })
      const cli = (...args: ReadonlyArray<string>) => InProcess.run([...args, "--endpoint", survivor!.url])
      expect((yield* cli("put", "k", "v")).code).toBe(0)
      expect((yield* cli("get", "k")).bytes.toString()).toBe("v")

      const recover = (...args: ReadonlyArray<string>) =>
        InProcess.run(["recover", "--directory", survivor!.directory, ...args])
      const address = ["--address", `127.0.0.1:${survivor!.peerPort}`]
      const busy = yield* recover("--force", ...others, ...address)
      expect(busy.code).toBe(1)
      expect(busy.errorLines.join()).toMatch(/is in use by .*stop that node first/)

      yield* Effect.forEach(nodes, ({ stop }) => stop, { concurrency: "unbounded" })
      expect((yield* recover(...address)).code).toBe(2)
      const told = yield* recover("--dry-run", ...address)
      expect(told.outputLines.join("\n")).toMatch(
        /^dry run: nothing was written\n.*node: +n1 of cluster effect-raft/s
      )
      const unnamed = yield* recover("--force", "--remove", "n2", ...address)
      expect([unnamed.code, unnamed.errorLines.at(-1)]).toEqual([
        2,
        expect.stringMatching(/removal of n3 is not confirmed.* --remove n2 --remove n3$/)
      ])
      const done = yield* recover("--force", ...others, ...address)
      expect(done.outputLines[0]).toMatch(/^This removes n2 \(.*\), n3 \(.*\) from the cluster$/)
      expect(done.code).toBe(0)
      expect(done.errorLines.join("\n")).toMatch(
        /WARNING: acknowledged writes that are not in this log are lost/
      )

      const alone = survivor!.flags.slice(0, survivor!.flags.indexOf("--member") + 2)
      yield* InProcess.serve({ ...survivor!, flags: alone })
      expect((yield* cli("get", "k")).bytes.toString()).toBe("v")
      expect((yield* cli("put", "k", "v2")).code).toBe(0)
      const members = (yield* cli("member", "list")).outputLines.join("\n").split("\n").slice(1)
      expect(members).toHaveLength(1)
      expect(members[0]).toMatch(/^n1 +voter .* leader$/)
    })
  )

  scenario(
    "continues above the revisions and the term that only the lost nodes had, also after a restart",
    () =>
      Effect.gen(function* () {
        const places = yield* Serving.nodeSpecs(3)
        const [survivor, other] = [places[0]!, places[1]!]
        const nodes = yield* Effect.forEach(places, (place) => InProcess.serve(place), { concurrency: 3 })
        const statusAt = ({ url }: Serving.NodeSpec) =>
          Effect.map(Http.request("GET", `${url}/status`), ({ text }) => JSON.parse(text) as { term: number })
        const kept = yield* Http.put(survivor.url, "kept", "v")
        expect((yield* InProcess.run(["get", "kept", "-e", survivor.url])).code).toBe(0)
        yield* nodes[0]!.stop
        for (let count = 0; count < 2; count++)
          expect((yield* InProcess.run(["transfer", "-e", other.url])).code).toBe(0)
        let lost = 0
        for (let count = 0; count < 5; count++) lost = yield* Http.put(other.url, "lost", "v")
        const { term } = yield* statusAt(other)
        yield* Effect.forEach(nodes.slice(1), ({ stop }) => stop, { concurrency: 2 })

        const done = yield* InProcess.run([
          "recover",
          "--directory",
          survivor.directory,
          "--force",
          ...others
        ])
        expect(done.outputLines.join("\n")).toMatch(/fencing tokens continue after \d+/)
        const alone = { ...survivor, flags: survivor.flags.slice(0, survivor.flags.indexOf("--member") + 2) }
        for (let starts = 0; starts < 2; starts++) {
          const node = yield* InProcess.serve(alone)
          const revision = yield* Http.put(survivor.url, "new", "v")
          expect(revision).toBeGreaterThan(lost)
          lost = revision
          expect((yield* statusAt(survivor)).term).toBeGreaterThan(term)
          const { outputLines } = yield* InProcess.run(["get", "kept", "--json", "-e", survivor.url])
          expect(JSON.parse(String(outputLines))).toMatchObject({ revision: kept })
          yield* node.stop
        }
      })
  )
})
