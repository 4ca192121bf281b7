/**
 * Follows docs/guides/operate/one-server.md with the template, the ticket shop that `effect-raft init`
 * creates. The nodes are real processes with TLS.
 *
 * `page.next()` returns the guide's next shell block, and `paste` runs it in bash (see Shell.ts). Unlike in
 * the guide, the three servers and the archive share one directory, and the test starts the nodes without
 * systemd.
 */
import * as NodeFs from "node:fs"
import { parseEnv } from "node:util"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"
import { blocksOf } from "../support/ShellBlocks.ts"
import * as Template from "./Template.ts"
import { codeBlocks } from "../../tools/check/markdown/codeBlocks.ts"

const guide = NodeFs.readFileSync(`${Command.root}/docs/guides/operate/one-server.md`, "utf8")

/** The contents of n1.env, which are the guide's only `ini` block. */
const settingsInGuide = codeBlocks(guide, "ini")[0]!.code

/** The shop's port moves into the range that `localize` replaces, and the archive moves from S3 to files. */
const settings = settingsInGuide.replace("3000", "7301").replace(/s3:.*/, "file:archive")

/** The answer to a successful request for a seat: the status 204, a space, and an empty body. */
const seatHeld = "204 "

Command.scenario(
  "the template starts on one server, is restored from its archive, and grows to three without a failed request",
  () =>
    Effect.gen(function* () {
      const page = yield* Shell.page("docs/guides/operate/one-server.md")
      const { directory, localize, paste } = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
      /**
       * The shop's URL on server n. `localize` replaces the guide's hosts and ports with free local ones.
       */
      const web = (n: number) => localize(`http://10.0.0.${n}:7301`)
      const awaitReady = (n: number) =>
        Effect.andThen(Http.awaitListening(`${web(n)}/readyz`), Http.awaitReady(web(n)))
      const writeSettings = (text: string) => NodeFs.writeFileSync(`${directory}/n1.env`, localize(text))
      /**
       * Starts node n as the systemd unit would, by running the COMMAND of its settings. The guide installs
       * files in system directories. Here they stay where they were made, so the paths in the settings are
       * rewritten.
       */
      const start = (n: number) => {
        const text = NodeFs.readFileSync(`${directory}/n${n}.env`, "utf8")
          .replaceAll("/etc/effect-raft/node.", `n${n}.`)
          .replaceAll(/\/(etc\/effect-raft|opt\/shop|usr\/local\/bin)\//g, "")
          .replaceAll("/var/lib/effect-raft", "data")
        NodeFs.writeFileSync(`${directory}/installed-${n}.env`, text)
        const command = parseEnv(text)["COMMAND"]!
        return paste(command.replace("node", `node --env-file=installed-${n}.env`))
      }

      // Build the application, make certificates as the guide to TLS says, and configure n1.
      Template.copyTo(directory)
      yield* paste(`export NODE_ENV=production\n${page.next()}`)
      yield* paste(blocksOf("docs/guides/operate/tls.md")[0]!.code)
      writeSettings(settings)

      // Start n1. The guide's next block defines the shell function `admin`, and ends with `admin status`.
      const first = yield* start(1)
      yield* awaitReady(1)
      const statusBlock = page.next()
      expect((yield* paste(statusBlock)).output).toMatch(/n1 +voter +Leader .*Healthy/)
      const awaitArchived = Command.until(
        Effect.map(paste(statusBlock), ({ output }) => output.includes("all writes are archived"))
      )
      yield* awaitArchived
      /** Runs commands that use `admin`. Each paste is a new shell, so the definition must be repeated. */
      const pasteWithAdmin = (commands: string) => paste(statusBlock.replace("admin status\n", commands))

      // A customer holds the first seat.
      const hold = yield* Http.logInToShop(web(1))
      /** How many seats have been requested. Each request must succeed. */
      let seats = 0
      const holdNext = Effect.gen(function* () {
        const seat = `seat ${seats}`
        seats += 1
        expect(yield* hold(seat)).toBe(seatHeld)
      })
      yield* holdNext
      yield* awaitArchived

      // The server loses its disk. RESTORE names the archive history to restore, that of the group "default".
      yield* Shell.kill(first.started)
      NodeFs.rmSync(`${directory}/data`, { recursive: true })
      const [history] = NodeFs.readdirSync(`${directory}/archive`).filter((name) =>
        name.includes("_default_")
      )
      writeSettings(`RESTORE=${history}\n${settings}`)
      const restored = yield* start(1)
      yield* awaitReady(1)
      yield* holdNext

      // A restart with RESTORE still set must keep the second seat. The count at the end checks that.
      yield* Shell.kill(restored.started)
      const restarted = yield* start(1)
      yield* awaitReady(1)

      // The cluster grows to three nodes, while two customers keep holding seats.
      let hasGrown = false
      const customer = holdNext.pipe(Effect.delay("40 millis"), Effect.repeat({ until: () => hasGrown }))
      const grow = Effect.gen(function* () {
        // Write n2.env and n3.env, and start both nodes.
        yield* paste(page.next())
        yield* Effect.forEach([2, 3], start)
        // Make them members, and check the status.
        expect((yield* pasteWithAdmin(page.next())).output).toContain("n1, n2, n3 are the voters")
        yield* Effect.forEach([2, 3], awaitReady)
        expect((yield* pasteWithAdmin(page.next())).output.match(/ voter .*Healthy/g)).toHaveLength(3)
        hasGrown = true
      })
      yield* Effect.all([grow, customer, customer], { concurrency: "unbounded" })

      // Without n1, the two new nodes have every seat, and accept another.
      yield* Shell.kill(restarted.started)
      const { output } = yield* pasteWithAdmin(
        'admin sql --json "SELECT count(*) AS seats FROM seats" --endpoint https://10.0.0.2:7101,https://10.0.0.3:7101'
      )
      expect(JSON.parse(output)).toEqual([{ seats }])
      const holdAtN2 = yield* Http.logInToShop(web(2))
      expect(yield* holdAtN2("last")).toBe(seatHeld)
    })
)
