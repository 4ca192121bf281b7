/**
 * Three `serve` processes, one of which has a disk fault: the other nodes keep working, the node rejoins, and
 * no acknowledged write is lost.
 */
import { execFileSync } from "node:child_process"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { Status } from "@effect-raft/node/Admin"
import { describe, expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { type Running, scenario, start, temporaryDirectory, until } from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Serving from "../support/Serving.ts"

const putMany = (place: Serving.NodeSpec, name: string) =>
  Effect.forEach(
    [1, 2, 3, 4, 5],
    (number) => Http.putDuringFault(place.url, `${name}-${number}`, `value of ${name}-${number}`),
    {
      discard: true
    }
  )

const statusOf = ({ url }: Serving.NodeSpec) =>
  Effect.flatMap(Http.request("GET", `${url}/status`), ({ text }) =>
    Schema.decodeEffect(Schema.fromJsonString(Status))(text)
  )

/** The value in a node's own state, read without asking other nodes. */
const hasItself = ({ url }: Serving.NodeSpec, key: string) =>
  Effect.map(
    Http.request("GET", `${url}/kv/${key}?consistency=stale`),
    ({ text }) => text === `value of ${key}`
  )

const kill = (node: Running) =>
  Effect.suspend(() => {
    node.kill("SIGKILL")
    return node.ended
  })

describe("a follower whose disk fails, or a leader whose disk is full,", () => {
  scenario("stops, reports why, and has every acknowledged write after a restart", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecsWithDefaults(3)
      const [first, second, victim] = places as [Serving.NodeSpec, Serving.NodeSpec, Serving.NodeSpec]
      yield* Effect.forEach([first, second], Serving.serve, { concurrency: 2 })
      for (const [code, leader, words] of [
        [
          "EIO",
          first,
          /the disk reports an error \(EIO\); check the disk. What to do: .*Start the node again/
        ],
        [
          "ENOSPC",
          victim,
          /the disk is full \(ENOSPC\); free up space or inodes. What to do: .*Start the node again/
        ]
      ] as const) {
        const fault = NodePath.join(yield* temporaryDirectory, "fault")
        const onFailingDisk = {
          preload: NodePath.join(import.meta.dirname, "FailingDisk.ts"),
          env: { FAILING_DISK: fault }
        }
        const node = yield* Serving.serveWith(victim, [], onFailingDisk)
        yield* putMany(first, `before-${code}`)
        yield* Http.awaitReady(victim.url)
        yield* InProcess.run(["transfer", "--to", leader.id, "--endpoint", first.url])
        NodeFs.writeFileSync(fault, code)
        yield* putMany(second, `while-${code}`)
        expect(yield* node.ended).toBe(1)
        const logged = node
          .stderr()
          .split("\n")
          .filter((line) => line.startsWith("effect-raft: "))
        expect(logged).toHaveLength(1)
        expect(logged[0]).toMatch(/The node stopped because its storage failed: fsync failed on .*\.wal: /)
        expect(logged[0]).toMatch(words)

        const tooEarly = yield* start(["serve", ...victim.flags], "", onFailingDisk)
        expect(yield* tooEarly.ended).toBe(1)
        expect(tooEarly.stderr()).toContain(`(${code})`)
      }
      yield* Serving.serve(victim)
      yield* until(hasItself(victim, "while-ENOSPC-5"))
      for (const key of ["before-EIO-1", "while-EIO-5", "before-ENOSPC-5", "while-ENOSPC-1"]) {
        expect(yield* hasItself(victim, key), key).toBe(true)
      }
    })
  )
})

describe("a node", () => {
  scenario("whose fsync hangs fails its probes, is named by status, and exits on SIGTERM", () =>
    Effect.gen(function* () {
      const [first, second, victim] = (yield* Serving.nodeSpecsWithDefaults(3)) as [
        Serving.NodeSpec,
        Serving.NodeSpec,
        Serving.NodeSpec
      ]
      yield* Effect.forEach([first, second], Serving.serve, { concurrency: 2 })
      const fault = NodePath.join(yield* temporaryDirectory, "fault")
      execFileSync("mkfifo", [`${fault}.pipe`])
      const node = yield* Serving.serveWith(victim, [], {
        preload: NodePath.join(import.meta.dirname, "FailingDisk.ts"),
        env: { FAILING_DISK: fault }
      })
      yield* Http.awaitReady(victim.url)
      NodeFs.writeFileSync(fault, "HANG")
      const isStalled = Effect.map(statusOf(victim), ({ health }) => health.state === "DiskStalled")
      yield* until(Effect.andThen(putMany(first, "while"), isStalled))

      const get = (path: string) => Effect.promise(() => fetch(victim.url + path))
      for (const [path, code] of [
        ["/livez", 200],
        ["/readyz", 503],
        ["/health", 503]
      ] as const)
        expect((yield* get(path)).status, path).toBe(code)
      const { text } = yield* Http.request("GET", `${victim.url}/metrics`)
      expect(text).toMatch(/^raft_healthy\{.*\} 0$/m)
      expect(text).toMatch(/^raft_oldest_unflushed_write_seconds\{.*\} [1-9]/m)
      const { errorLines, outputLines } = yield* InProcess.run(["status", "--endpoint", victim.url])
      expect(outputLines.join("\n")).toMatch(/ n3 .* DiskStalled$/m)
      expect(errorLines.join("\n")).toMatch(/n3 is unhealthy: a write has waited for fsync for \d+ ms/)

      node.kill("SIGTERM")
      expect(yield* node.ended).toBe("SIGKILL")
      expect(node.stderr()).toContain("exiting without closing its files")
    })
  )

  scenario("whose directory is copied while it runs continues, and a second process on the copy stops", () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecsWithDefaults(3)
      const [original, other] = places as [Serving.NodeSpec, Serving.NodeSpec]
      yield* Effect.forEach(places, Serving.serve, { concurrency: 3 })
      yield* putMany(original, "before")
      const copy = NodePath.join(yield* temporaryDirectory, "copy")
      NodeFs.cpSync(original.directory, copy, { recursive: true })
      const changed = new Map([
        [original.directory, copy],
        [`127.0.0.1:${original.peerPort}`, `127.0.0.1:${original.clientsPort}`],
        [`127.0.0.1:${original.httpPort}`, `127.0.0.1:${other.clientsPort}`]
      ])
      const second = yield* start(["serve", ...original.flags.map((flag) => changed.get(flag) ?? flag)])
      expect(yield* second.ended).toBe(1)
      expect(second.stderr()).toContain(`two processes run as node ${original.id}`)
      for (const port of [original.httpPort, other.clientsPort])
        expect(second.stderr()).toContain(`http://127.0.0.1:${port}`)
      yield* putMany(other, "after")
      yield* until(hasItself(original, "after-5"))
    })
  )

  scenario(
    "whose directory is replaced by an old copy gets the missing entries, and a node whose directory is emptied is refused",
    () =>
      Effect.gen(function* () {
        const places = yield* Serving.nodeSpecsWithDefaults(3)
        const running = new Map<string, Running>()
        const start = (place: Serving.NodeSpec) =>
          Effect.map(Serving.serve(place), (node) => running.set(place.id, node))
        yield* Effect.forEach(places, start, { concurrency: 3 })
        const first = places[0]!
        yield* putMany(first, "one")
        const { leader } = yield* statusOf(first)
        const leading = running.get(leader!)!
        const victim = places.find(({ id }) => id !== leader)!
        const asked = places.find(({ id }) => id !== victim.id)!

        yield* kill(running.get(victim.id)!)
        const copy = NodePath.join(yield* temporaryDirectory, "copy")
        NodeFs.cpSync(victim.directory, copy, { recursive: true })
        yield* start(victim)
        yield* putMany(asked, "two")
        yield* until(hasItself(victim, "two-5"))
        // A follower may apply entries before it has acknowledged them. Without the third node, a write needs
        // that.
        const third = running.get(places.find(({ id }) => id !== leader && id !== victim.id)!.id)!
        third.kill("SIGSTOP")
        yield* Http.put(places.find(({ id }) => id === leader)!.url, "acknowledged", "")
        third.kill("SIGCONT")

        const restartWith = (leave: () => void) =>
          Effect.gen(function* () {
            yield* kill(running.get(victim.id)!)
            NodeFs.rmSync(victim.directory, { recursive: true })
            leave()
            yield* start(victim)
          })

        yield* restartWith(() => NodeFs.cpSync(copy, victim.directory, { recursive: true }))
        yield* until(hasItself(victim, "two-5"))
        expect(leading.stderr()).toContain(`${victim.id} has lost entries that it had acknowledged`)

        // The node has lost its votes, so it gets the log, but counts for no majority.
        yield* restartWith(() => undefined)
        yield* putMany(asked, "after")
        yield* until(hasItself(victim, "after-5"))
        yield* until(Effect.map(statusOf(victim), ({ health }) => health.state === "WrongStore"))
        expect((yield* statusOf(asked)).leader).toBe(leader)
      })
  )
})
