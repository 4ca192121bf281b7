/**
 * Tests what happens when one of three nodes cannot rely on its disk: the disk fails or hangs, or the node's
 * directory is copied, rolled back or emptied. The other nodes must keep working, and no acknowledged write
 * may be lost.
 *
 * The nodes are real `effect-raft serve` processes. The _victim_ is the one with the fault.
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

const fiveKeys = (prefix: string) => [1, 2, 3, 4, 5].map((number) => `${prefix}-${number}`)

/**
 * Writes the keys `<prefix>-1` to `<prefix>-5` in order, through this node. It retries if the leader fails.
 */
const putFive = ({ url }: Serving.NodeSpec, prefix: string) =>
  Effect.forEach(fiveKeys(prefix), (key) => Http.putDuringFault(url, key, `value of ${key}`), {
    discard: true
  })

const statusOf = ({ url }: Serving.NodeSpec) =>
  Effect.flatMap(Http.request("GET", `${url}/status`), ({ text }) =>
    Schema.decodeEffect(Schema.fromJsonString(Status))(text)
  )

/** Whether a node's own state has the value that `putFive` gave this key. The node asks no other node. */
const hasLocally = ({ url }: Serving.NodeSpec, key: string) =>
  Effect.map(
    Http.request("GET", `${url}/kv/${key}?consistency=stale`),
    ({ text }) => text === `value of ${key}`
  )

const kill = (node: Running) =>
  Effect.suspend(() => {
    node.kill("SIGKILL")
    return node.ended
  })

/**
 * The options for a node whose fsyncs fail as soon as the test creates `faultFile`. The file contains the
 * error code, or "HANG" (see `FailingDisk.ts`).
 */
const onFailingDisk = (faultFile: string) => ({
  preload: NodePath.join(import.meta.dirname, "FailingDisk.ts"),
  env: { FAILING_DISK: faultFile }
})

/** Creates `faultFile` by a rename, so that a concurrent fsync can't find it still empty. */
const breakDisk = (faultFile: string, code: string) => {
  NodeFs.writeFileSync(`${faultFile}.new`, code)
  NodeFs.renameSync(`${faultFile}.new`, faultFile)
}

describe("a follower whose disk fails, or a leader whose disk is full,", () => {
  scenario("stops, reports why, and has every acknowledged write after a restart", () =>
    Effect.gen(function* () {
      const specs = yield* Serving.nodeSpecsWithDefaults(3)
      const [first, second, victim] = specs as [Serving.NodeSpec, Serving.NodeSpec, Serving.NodeSpec]
      yield* Effect.forEach([first, second], Serving.serve, { concurrency: 2 })
      const faults = [
        {
          code: "EIO",
          leader: first,
          advice: /the disk reports an error \(EIO\); check the disk. What to do: .*Start the node again/
        },
        {
          code: "ENOSPC",
          leader: victim,
          advice: /the disk is full \(ENOSPC\); free up space or inodes. What to do: .*Start the node again/
        }
      ]
      for (const { advice, code, leader } of faults) {
        // Start the victim while its disk still works, and choose the leader.
        const faultFile = NodePath.join(yield* temporaryDirectory, "fault")
        const node = yield* Serving.serveWith(victim, [], onFailingDisk(faultFile))
        yield* putFive(first, `before-${code}`)
        yield* Http.awaitReady(victim.url)
        yield* InProcess.run(["transfer", "--to", leader.id, "--endpoint", first.url])

        // Break the disk. The writes succeed, and the victim exits with one error message.
        breakDisk(faultFile, code)
        yield* putFive(second, `while-${code}`)
        expect(yield* node.ended).toBe(1)
        const errorLines = node
          .stderr()
          .split("\n")
          .filter((line) => line.startsWith("effect-raft: "))
        expect(errorLines).toHaveLength(1)
        expect(errorLines[0]).toMatch(
          /The node stopped because its storage failed: fsync failed on .*\.wal: /
        )
        expect(errorLines[0]).toMatch(advice)

        // A restart fails as long as the disk is broken.
        const tooEarly = yield* start(["serve", ...victim.flags], "", onFailingDisk(faultFile))
        expect(yield* tooEarly.ended).toBe(1)
        expect(tooEarly.stderr()).toContain(`(${code})`)
      }

      // On a working disk, the victim catches up.
      yield* Serving.serve(victim)
      yield* until(hasLocally(victim, "while-ENOSPC-5"))
      for (const key of ["before-EIO", "while-EIO", "before-ENOSPC", "while-ENOSPC"].flatMap(fiveKeys)) {
        expect(yield* hasLocally(victim, key), key).toBe(true)
      }
    })
  )
})

describe("a node", () => {
  scenario(
    "whose fsync hangs reports that it is unhealthy in its probes, metrics and status, and exits on SIGTERM",
    () =>
      Effect.gen(function* () {
        const [first, second, victim] = (yield* Serving.nodeSpecsWithDefaults(3)) as [
          Serving.NodeSpec,
          Serving.NodeSpec,
          Serving.NodeSpec
        ]
        yield* Effect.forEach([first, second], Serving.serve, { concurrency: 2 })
        const faultFile = NodePath.join(yield* temporaryDirectory, "fault")
        // A hanging fsync is imitated by opening this named pipe, to which nobody writes.
        execFileSync("mkfifo", [`${faultFile}.pipe`])
        const node = yield* Serving.serveWith(victim, [], onFailingDisk(faultFile))
        yield* Http.awaitReady(victim.url)

        // Make the fsyncs hang, and keep writing until the victim notices.
        breakDisk(faultFile, "HANG")
        const isStalled = Effect.map(statusOf(victim), ({ health }) => health.state === "DiskStalled")
        yield* until(Effect.andThen(putFive(first, "while"), isStalled))

        // The victim is alive, but neither ready nor healthy.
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

        // The victim cannot close its files, so after a grace period it kills itself.
        node.kill("SIGTERM")
        expect(yield* node.ended).toBe("SIGKILL")
        expect(node.stderr()).toContain("exiting without closing its files")
      })
  )

  scenario("whose directory is copied while it runs continues, and a second process on the copy stops", () =>
    Effect.gen(function* () {
      const specs = yield* Serving.nodeSpecsWithDefaults(3)
      const [original, other] = specs as [Serving.NodeSpec, Serving.NodeSpec]
      yield* Effect.forEach(specs, Serving.serve, { concurrency: 3 })
      yield* putFive(original, "before")

      // Start a second process with the original's flags, but on the copy. It needs ports of its own, and
      // takes two that are reserved for native clients, which this test doesn't use.
      const copy = NodePath.join(yield* temporaryDirectory, "copy")
      NodeFs.cpSync(original.directory, copy, { recursive: true })
      const replacements = new Map([
        [original.directory, copy],
        [`127.0.0.1:${original.peerPort}`, `127.0.0.1:${original.clientsPort}`],
        [`127.0.0.1:${original.httpPort}`, `127.0.0.1:${other.clientsPort}`]
      ])
      const second = yield* start(["serve", ...original.flags.map((flag) => replacements.get(flag) ?? flag)])

      // The second process stops, and names the HTTP addresses of both.
      expect(yield* second.ended).toBe(1)
      expect(second.stderr()).toContain(`two processes run as node ${original.id}`)
      for (const port of [original.httpPort, other.clientsPort])
        expect(second.stderr()).toContain(`http://127.0.0.1:${port}`)

      // The original still gets new writes.
      yield* putFive(other, "after")
      yield* until(hasLocally(original, "after-5"))
    })
  )

  scenario(
    "whose directory is replaced by an old copy gets the missing entries, and after the directory is emptied it gets the log but reports WrongStore",
    () =>
      Effect.gen(function* () {
        const specs = yield* Serving.nodeSpecsWithDefaults(3)
        /** The latest process of each node. */
        const running = new Map<string, Running>()
        const startNode = (spec: Serving.NodeSpec) =>
          Effect.map(Serving.serve(spec), (node) => running.set(spec.id, node))
        yield* Effect.forEach(specs, startNode, { concurrency: 3 })
        const first = specs[0]!
        yield* putFive(first, "one")
        const { leader } = yield* statusOf(first)
        const leaderSpec = specs.find(({ id }) => id === leader)!
        const leaderProcess = running.get(leader!)!
        const [victim, otherFollower] = specs.filter(({ id }) => id !== leader) as [
          Serving.NodeSpec,
          Serving.NodeSpec
        ]
        const intact = specs.find(({ id }) => id !== victim.id)!

        // Copy the victim's directory, and then let the victim apply writes that the copy lacks.
        yield* kill(running.get(victim.id)!)
        const copy = NodePath.join(yield* temporaryDirectory, "copy")
        NodeFs.cpSync(victim.directory, copy, { recursive: true })
        yield* startNode(victim)
        yield* putFive(intact, "two")
        yield* until(hasLocally(victim, "two-5"))

        // A follower may apply entries before it has acknowledged them. To be sure that the leader has the
        // victim's acknowledgement, write once more while the other follower is suspended.
        const otherProcess = running.get(otherFollower.id)!
        otherProcess.kill("SIGSTOP")
        yield* Http.put(leaderSpec.url, "acknowledged", "")
        otherProcess.kill("SIGCONT")

        const killAndDeleteVictim = Effect.gen(function* () {
          yield* kill(running.get(victim.id)!)
          NodeFs.rmSync(victim.directory, { recursive: true })
        })

        // Restart the victim on the old copy. The leader reports the loss, and sends the entries again.
        yield* killAndDeleteVictim
        NodeFs.cpSync(copy, victim.directory, { recursive: true })
        yield* startNode(victim)
        yield* until(hasLocally(victim, "two-5"))
        expect(leaderProcess.stderr()).toContain(`${victim.id} has lost entries that it had acknowledged`)

        // Restart the victim without a directory. It gets the log, but it has forgotten its votes, so it
        // counts towards no majority. It reports that as `WrongStore`.
        yield* killAndDeleteVictim
        yield* startNode(victim)
        yield* putFive(intact, "after")
        yield* until(hasLocally(victim, "after-5"))
        yield* until(Effect.map(statusOf(victim), ({ health }) => health.state === "WrongStore"))
        expect((yield* statusOf(intact)).leader).toBe(leader)
      })
  )
})
