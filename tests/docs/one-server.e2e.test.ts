/**
 * Follows docs/guides/operate/one-server.md with the template. The three servers share a directory, and so
 * does the archive.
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

const guide = NodeFs.readFileSync(`${Command.root}/docs/guides/operate/one-server.md`, "utf8")
const blockOf = (language: string) => guide.split(`\`\`\`${language}\n`)[1]!.split("```")[0]!

Command.scenario("the template starts on one server, and grows to three without a failed request", () =>
  Effect.gen(function* () {
    const page = yield* Shell.page("docs/guides/operate/one-server.md")
    const { directory, localized, paste } = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
    // `localized` moves the ports from 7000 on to free ones.
    const web = (n: number) => localized(`http://10.0.0.${n}:7301`)
    const awaitReady = (n: number) =>
      Effect.andThen(Http.awaitListening(`${web(n)}/readyz`), Http.awaitReady(web(n)))
    const writeSettings = (text: string) => NodeFs.writeFileSync(`${directory}/n1.env`, localized(text))
    /** In place of the unit. The files that the guide installs stay where they were made. */
    const start = (n: number) => {
      const text = NodeFs.readFileSync(`${directory}/n${n}.env`, "utf8")
        .replaceAll("/etc/effect-raft/node.", `n${n}.`)
        .replaceAll(/\/(etc\/effect-raft|opt\/shop|usr\/local\/bin)\//g, "")
        .replace("/var/lib/effect-raft", "data")
      NodeFs.writeFileSync(`${directory}/installed-${n}.env`, text)
      return paste(parseEnv(text)["COMMAND"]!.replace("node", `node --env-file=installed-${n}.env`))
    }

    Template.copyTo(directory)
    yield* paste(`export NODE_ENV=production\n${page.next()}`)
    yield* paste(blocksOf("docs/guides/operate/tls.md")[0]!.code)
    const settings = blockOf("ini").replace("3000", "7301").replace(/s3:.*/, "file:archive")
    writeSettings(settings)

    const first = yield* start(1)
    yield* awaitReady(1)
    const status = page.next()
    expect((yield* paste(status)).output).toMatch(/n1 +voter +Leader .*Healthy/)
    const awaitArchived = Command.until(
      Effect.map(paste(status), ({ output }) => output.includes("all writes are archived"))
    )
    yield* awaitArchived
    const admin = (commands: string) => paste(status.replace("admin status\n", commands))

    const hold = yield* Http.logInToShop(web(1))
    let seats = 0
    const holdNext = Effect.gen(function* () {
      expect(yield* hold(`seat ${seats++}`)).toBe("204 ")
    })
    yield* holdNext
    yield* awaitArchived
    yield* Shell.kill(first.started)
    NodeFs.rmSync(`${directory}/data`, { recursive: true })
    const [history] = NodeFs.readdirSync(`${directory}/archive`).filter((name) => name.includes("_default_"))
    writeSettings(`RESTORE=${history}\n${settings}`)
    const restored = yield* start(1)
    yield* awaitReady(1)
    yield* holdNext
    yield* Shell.kill(restored.started)
    const restarted = yield* start(1)
    yield* awaitReady(1)

    let hasGrown = false
    const customer = holdNext.pipe(Effect.delay("40 millis"), Effect.repeat({ until: () => hasGrown }))
    const grow = Effect.gen(function* () {
      yield* paste(page.next())
      yield* Effect.forEach([2, 3], start)
      expect((yield* admin(page.next())).output).toContain("n1, n2, n3 are the voters")
      yield* Effect.forEach([2, 3], awaitReady)
      expect((yield* admin(page.next())).output.match(/ voter .*Healthy/g)).toHaveLength(3)
      hasGrown = true
    })
    yield* Effect.all([grow, customer, customer], { concurrency: "unbounded" })

    yield* Shell.kill(restarted.started)
    const { output } = yield* admin(
      'admin sql --json "SELECT count(*) AS seats FROM seats" --endpoint https://10.0.0.2:7101,https://10.0.0.3:7101'
    )
    expect(JSON.parse(output)).toEqual([{ seats }])
    expect(yield* (yield* Http.logInToShop(web(2)))("last")).toBe("204 ")
  })
)
