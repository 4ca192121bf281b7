/**
 * Three real processes change their version of Node as docs/guides/operate/change-the-node-version.md says.
 * When a node stops by itself, the test follows the steps in its message, as an operator would.
 *
 * The version matters because SQLite is part of Node. `oldest`, `previous` and `current` are three versions
 * of Node, each with a different SQLite, and the first two are downloaded from npm. The nodes run the SQL
 * machine in `node-versions/Seats.ts`, and archive their log to a directory. These are its methods:
 *
 * - `Pay` adds a row to a table that has an index whose entries depend on the version. `Payments` counts the
 *   rows.
 * - `Draw` gives a seat to a holder, and returns the seat's id. `previous` and `current` choose different
 *   seats.
 * - `Visit` looks up a holder's seat through an index, and counts a visit.
 * - `Held` returns "holder,id,visits" for each seat that has a holder, separated by spaces.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { DatabaseSync } from "node:sqlite"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { scale } from "../../tools/vitest/Scale.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as InProcess from "../support/InProcess.ts"
import * as Programs from "../support/Programs.ts"
import { current, install, oldest, previous } from "./NodeVersions.ts"
import * as Serving from "../support/Serving.ts"
import * as Shell from "../support/Shell.ts"

/** The helpers take a node's index in the cluster. */
const n1 = 0
const n2 = 1
const n3 = 2
const allNodes = [n1, n2, n3]

/** The exit code of a node whose state differs from that of its peers. */
const divergedExitCode = 5
/** The exit code of a node that cannot apply an entry with its version of SQLite, as for most failures. */
const failureExitCode = 1

/** Starts three nodes with one version of Node, and returns the helpers that operate them. */
const startCluster = Effect.fnUntraced(function* (firstVersion: string) {
  const program = yield* Programs.bundle(NodePath.join(import.meta.dirname, "node-versions/node.ts"))
  const specs = yield* Serving.nodeSpecs(3)
  const root = yield* Command.temporaryDirectory
  const archive = `file:${yield* Command.temporaryDirectory}`
  const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
  /** The latest process of each node. */
  const processes: Array<Command.Running> = []
  /** The path of the Node binary of each version. */
  const binaries = new Map<string, string>()
  for (const version of [oldest, previous, current]) binaries.set(version, yield* install(version))

  /** Starts a node's process, without waiting until it is ready. */
  const launch = Effect.fnUntraced(function* (at: number, version: string) {
    const { directory, httpPort, id } = specs[at]!
    const config = { electionTimeout: "2 seconds", requestTimeout: "30 seconds" }
    const options = JSON.stringify({ nodeId: id, directory, config, http: `127.0.0.1:${httpPort}`, members })
    processes[at] = yield* Command.start([archive, options], "", { program, node: binaries.get(version)! })
  })

  /** Waits until a node is ready, and fails the test if its process ends first. */
  const awaitReady = (at: number) =>
    Effect.raceFirst(
      Effect.andThen(Http.awaitListening(specs[at]!.url), Http.awaitReady(specs[at]!.url)),
      Effect.andThen(processes[at]!.ended, Effect.die(`${specs[at]!.id} has stopped`))
    )

  /** Starts these nodes concurrently, and waits until all of them are ready. */
  const start = (nodes: ReadonlyArray<number>, version: string) =>
    Effect.forEach(nodes, (at) => Effect.flatMap(launch(at, version), () => awaitReady(at)), {
      concurrency: "unbounded"
    })
  const stop = (nodes: ReadonlyArray<number>) =>
    Effect.suspend(() =>
      Shell.kill(
        nodes.map((at) => processes[at]!),
        "SIGTERM"
      )
    )
  const restart = (nodes: ReadonlyArray<number>, version: string) =>
    Effect.andThen(stop(nodes), start(nodes, version))

  /** Calls a command or query through a node's HTTP port. It must succeed at the first attempt. */
  const call = (at: number, name: string, payload: object = {}) =>
    Effect.promise(async () => {
      const request = {
        method: "POST",
        headers: { "content-type": "application/json", "raft-request": "1" },
        body: JSON.stringify({ name, payload })
      }
      const reply = (await (await fetch(`${specs[at]!.url}/call`, request)).json()) as {
        value: string | number
      }
      expect(reply).toMatchObject({ isError: false })
      return reply.value
    })

  /** Runs the CLI, which must succeed. Returns its output. */
  const runCli = Effect.fnUntraced(function* (args: ReadonlyArray<string>) {
    const { code, errorLines, outputLines } = yield* InProcess.run(args)
    expect(code, errorLines.join("\n")).toBe(0)
    return outputLines.join("\n")
  })

  /** Runs a subcommand of the CLI against the cluster. */
  const operate = (...args: ReadonlyArray<string>) =>
    runCli([...args, "--endpoint", specs.map(({ url }) => url).join()])

  /** Gives each export a file of its own. */
  let exportCount = 0
  /**
   * Waits until all writes are archived, and exports the latest state. Then runs `sql` on the exported
   * database, and returns the first value of its first row.
   */
  const queryArchive = Effect.fnUntraced(function* (sql: string) {
    yield* Command.until(
      Effect.map(operate("status"), (status) => status.includes("all writes are archived"))
    )
    exportCount++
    const backup = `${root}/${exportCount}.backup`
    yield* runCli(["archive", "export", archive, backup, "--at", "latest"])
    yield* runCli(["inspect", backup, "--sqlite", `${backup}.db`])
    const db = new DatabaseSync(`${backup}.db`)
    const [value] = Object.values(db.prepare(sql).get()!)
    db.close()
    return value
  })

  /**
   * Waits until a node has exited with `code` and without a stack trace. Returns the reason that it logged.
   */
  const awaitFailure = Effect.fnUntraced(function* (at: number, code: number) {
    const { ended, stderr, stdout } = processes[at]!
    expect(yield* ended).toBe(code)
    expect(stdout() + stderr()).not.toMatch(/^\s+at /m)
    return /stops: (.*)/.exec(stdout())![1]!
  })

  /** Asserts that the query `Held` has this answer at every node. */
  const expectHeld = (expected: string) =>
    Effect.forEach(allNodes, (at) => Effect.map(call(at, "Held"), (held) => expect(held).toBe(expected)))

  yield* start(allNodes, firstVersion)
  return {
    specs,
    members,
    processes,
    launch,
    awaitReady,
    start,
    stop,
    restart,
    call,
    operate,
    queryArchive,
    awaitFailure,
    expectHeld
  }
})

/** Set `TEST_SCALE=2` for the long form of the next test, with more versions and more exports. */
const isLongForm = scale > 1

/** The versions to which the cluster changes, one after the other. It starts with `oldest`. */
const route = isLongForm ? [previous, current, previous, oldest] : [current, oldest]

Command.scenario(
  `while clients write, one node at a time goes from Node ${oldest} to ${route.join(" to ")}, and no call fails`,
  () =>
    Effect.gen(function* () {
      const { call, operate, queryArchive, restart } = yield* startCluster(oldest)
      let acknowledged = 0
      for (const version of route)
        for (const restarted of allNodes) {
          // Restart one node, while each of the other two gets one payment after another.
          let isWriting = true
          const keepPaying = (at: number) =>
            Effect.repeat(
              Effect.map(Effect.delay(call(at, "Pay"), 20), () => {
                acknowledged++
              }),
              { while: () => isWriting }
            )
          const otherNodes = allNodes.toSpliced(restarted, 1)
          const writers = yield* Effect.forkChild(Effect.forEach(otherNodes, keepPaying, { concurrency: 2 }))
          yield* restart([restarted], version)
          const status = yield* operate("status")
          isWriting = false
          yield* Fiber.join(writers)

          // The status shows the versions only while they differ, which ends with the restart of n3.
          expect(status.includes(`(Node.js ${version})`)).toBe(restarted !== n3)

          // Every node has every payment, and so has the archive. The short form skips one export of three.
          for (const at of allNodes) expect(yield* call(at, "Payments")).toBe(acknowledged)
          if (isLongForm || restarted !== n2)
            expect(yield* queryArchive("SELECT count(*) FROM payments")).toBe(acknowledged)
        }
    })
)

Command.scenario(
  "SQL whose result depends on the version stops the upgraded nodes, and following their message finishes the rollout with nothing lost",
  () =>
    Effect.gen(function* () {
      const { awaitFailure, call, expectHeld, operate, queryArchive, restart, start } =
        yield* startCluster(previous)

      // n1 and n2 are upgraded. Then n3, which still has the previous version, leads and draws a seat.
      for (const at of [n1, n2]) yield* restart([at], current)
      yield* operate("transfer", "--to", "n3")
      const annsSeat = yield* call(n3, "Draw", { holder: "ann" })

      // Both upgraded nodes get another seat when they replay the statement, so they stop. Each starts again
      // with the version that its message names.
      for (const at of [n1, n2]) {
        const message = yield* awaitFailure(at, failureExitCode)
        expect(message).toMatch(
          /the command Draw at index \d+, the statement "UPDATE seats SET holder = \? WHERE/
        )
        const advisedVersion = /\(2\) Start this node on its directory with Node\.js (.*?),/.exec(
          message
        )![1]!
        yield* start([at], advisedVersion)
      }
      yield* expectHeld(`ann,${annsSeat},0`)

      // All nodes change their version together. The same statement then works, and Ann keeps her seat.
      yield* restart(allNodes, current)
      const bobsSeat = yield* call(n1, "Draw", { holder: "bob" })
      yield* expectHeld(`ann,${annsSeat},0 bob,${bobsSeat},0`)
      expect(yield* queryArchive("SELECT id FROM seats WHERE holder = 'ann'")).toBe(annsSeat)
    })
)

/**
 * Flips a bit in the last letter of `holder`, in the index on that column but not in the table. A lookup by
 * the holder then misses the row.
 */
const damageIndexEntry = (databaseFile: string, holder: string, seatId: number) => {
  // In the index, the holder is followed by the id of its row, which here takes two bytes, big-endian.
  const indexEntry = Buffer.from([...Buffer.from(holder), seatId >> 8, seatId & 255])
  const bytes = NodeFs.readFileSync(databaseFile)
  const lastLetterOffset = bytes.indexOf(indexEntry) + holder.length - 1
  bytes[lastLetterOffset]! ^= 1
  NodeFs.writeFileSync(databaseFile, bytes)
}

Command.scenario(
  "if a bit flips in a SQL index of the leader, only that node stops, and following its message replaces it",
  () =>
    Effect.gen(function* () {
      const cluster = yield* startCluster(current)
      const { call, members, operate, specs } = cluster
      const seat = yield* call(n1, "Draw", { holder: "bernard" })
      yield* cluster.expectHeld(`bernard,${seat},0`)

      // Damage the database of n1, and make that node the leader.
      yield* cluster.stop([n1])
      const { directory, id } = specs[n1]!
      damageIndexEntry(NodePath.join(directory, "state.0.db"), "bernard", Number(seat))
      yield* cluster.start([n1], current)
      yield* operate("transfer", "--to", id)

      // The leader finds no row to update, but the two followers do. So the leader is outvoted, and stops.
      yield* call(n2, "Visit", { holder: "bernard" })
      expect(yield* cluster.awaitFailure(n1, divergedExitCode)).toMatch(
        /a majority.*\(3\).*directory aside.*\(4\).*member add.*\(5\).*"check its rows"/
      )

      // Follow steps 3 to 5 of the message: move the directory aside, add the node again, and search the log
      // of another node for the affected command.
      NodeFs.renameSync(directory, `${directory}.damaged`)
      yield* cluster.launch(n1, current)
      yield* operate("member", "add", `${id}=${members[id]}`)
      yield* cluster.awaitReady(n1)
      expect(cluster.processes[n2]!.stdout()).toMatch(/the command Visit .* check its rows/)

      // All nodes and the archive have the result of the majority, in which the visit counts.
      yield* cluster.expectHeld(`bernard,${seat},1`)
      expect(yield* cluster.queryArchive("SELECT sum(visits) FROM seats")).toBe(1)
    })
)
