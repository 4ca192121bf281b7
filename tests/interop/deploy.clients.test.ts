/**
 * Follows docs/guides/operate/deploy.md with the template, Caddy and S3. CI has no Docker, so a container is
 * a process with the files, the environment and the commands that the Dockerfile and the page give it.
 * Neither Caddy nor the client repeats a request.
 */
import * as NodeFs from "node:fs"
import * as NodeTls from "node:tls"
import { parseEnv } from "node:util"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as Yaml from "effect/encoding/Yaml"
import * as Template from "../docs/Template.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as PageSocket from "../support/PageSocket.ts"
import * as Shell from "../support/Shell.ts"
import { blocksOf } from "../support/ShellBlocks.ts"
import * as Programs from "./Programs.ts"
import * as S3 from "./S3.ts"

type Terminal = Effect.Success<ReturnType<typeof Shell.open>>

const hosts = [1, 2, 3]
const template = `${Command.root}/examples/shop`

/** `localized` moves the ports from 7000 on to free ones. */
const readSettings = (file: string) =>
  NodeFs.readFileSync(file, "utf8").replaceAll("3000", "7301").replaceAll("tickets.example", "localhost:7300")
const guide = readSettings(`${Command.root}/docs/guides/operate/deploy.md`)
const dockerfile = readSettings(`${template}/Dockerfile`)
const blockOf = (language: string) => guide.split(`\`\`\`${language}\n`)[1]!.split("```")[0]!
const instructionOf = (name: string) => new RegExp(`^ *${name} (.*)`, "m").exec(dockerfile)![1]!

const { shop: service } = (Result.getOrThrow(Yaml.parse(blockOf("yaml"))) as Compose).services
interface Compose {
  services: { shop: { volumes: ReadonlyArray<string>; environment: { RAFT_OPTIONS: string } } }
}

/**
 * A host with its certificates. Its containers' paths are in a directory away from the project's
 * `node_modules`.
 */
const makeHost = Effect.fnUntraced(function* (
  { directory, localized }: Terminal,
  n: number,
  archive: string
) {
  const disk = yield* Command.temporaryDirectory
  const app = instructionOf("COPY bundle")
  const [data, tls] = service.volumes.map((volume) => volume.split(":")[1]!)
  expect(data).toBe(instructionOf("VOLUME"))
  NodeFs.mkdirSync(disk + data)
  for (const file of [`n${n}.key`, `n${n}.crt`, "ca.crt"])
    NodeFs.cpSync(`${directory}/${file}`, `${disk}${tls}/${file}`)
  const mount = (json: string) => json.replaceAll(new RegExp(`"(${app}|${data}|${tls})/`, "g"), `"${disk}$1/`)
  const envFile = blockOf("ini")
    .replace("n1", `n${n}`)
    .replace("10.0.0.1", `10.0.0.${n}`)
    .replaceAll("your-", "test-")

  const up = Effect.fnUntraced(function* (release: string, options: string) {
    NodeFs.cpSync(`${directory}/bundle`, disk + app, { recursive: true })
    const env = {
      ...parseEnv(localized(instructionOf("ENV")).replaceAll('" ', '"\n')),
      ...parseEnv(localized(envFile).replace("v1", release).replace(/s3:.*/, archive))
    }
    const json = mount(localized(options)).replaceAll(/\$\{(\w+)\}/g, (_, name: string) => env[name]!)
    // A busy machine must cause no election.
    env["RAFT_OPTIONS"] = json.replace("{", '{ "config": { "electionTimeout": 2000 },')
    const exec = (instruction: string) =>
      Command.startProgram("env", [
        ...["-i", "-C", disk + instructionOf("WORKDIR"), `PATH=${process.execPath.replace(/node$/, "")}`],
        ...Object.entries(env).map(([name, value]) => `${name}=${value}`),
        ...(JSON.parse(mount(instructionOf(instruction))) as ReadonlyArray<string>)
      ])
    const container = yield* exec("ENTRYPOINT")
    const web = `http://${env["LISTEN_HOST"]}:${env["PORT"]}`
    return {
      ...container,
      healthCheck: Effect.flatMap(exec("CMD"), ({ ended }) => ended),
      awaitStatus: (expected: number) =>
        Effect.raceFirst(
          Programs.eventually(Http.request("GET", `${web}/readyz`), ({ status }) => status === expected),
          Effect.flatMap(container.ended, (code) => Effect.fail(`n${n} has exited with ${code}`))
        )
    }
  })
  return { up }
})

/**
 * Caddy stays on loopback, and signs its certificate itself. This process trusts it until the scope closes.
 */
const startCaddy = Effect.fnUntraced(function* ({ directory, localized }: Terminal) {
  const options = [
    "admin off",
    "default_bind 127.0.0.1",
    "auto_https disable_redirects",
    "skip_install_trust",
    // HTTP/3 would need the UDP port, which `Ports.reserve` holds.
    "servers {\n protocols h1 h2\n}"
  ]
  const config = `${directory}/Caddyfile`
  NodeFs.writeFileSync(config, ["{", ...options, "}", localized(blockOf("text"))].join("\n"))
  const env = { XDG_CONFIG_HOME: directory, XDG_DATA_HOME: directory }
  const caddy = yield* Command.startProgram(Programs.find("caddy"), ["run", "--config", config], env)
  yield* Programs.eventually(Effect.sync(caddy.stderr), (log) => log.includes("certificate obtained"))
  const trusted = NodeTls.getCACertificates()
  yield* Effect.addFinalizer(() => Effect.sync(() => NodeTls.setDefaultCACertificates(trusted)))
  NodeTls.setDefaultCACertificates([NodeFs.readFileSync(`${directory}/caddy/pki/authorities/local/root.crt`)])
  const origin = localized("https://localhost:7300")
  yield* Http.awaitListening(origin)
  return origin
})

/** Does what the page does when it loads. */
const checkPage = Effect.fnUntraced(function* (origin: string) {
  expect(yield* Effect.promise(async () => (await fetch(origin)).text())).toContain("/assets/")
  const session = yield* Effect.promise(() =>
    fetch(`${origin}/session`, { method: "PUT", headers: { origin } })
  )
  const [cookie = "", ...attributes] = session.headers.get("set-cookie")!.split("; ")
  expect(attributes).toEqual(expect.arrayContaining(["Secure", "HttpOnly"]))
  const socket = yield* PageSocket.connect(`${origin}/shop`, { origin, cookie })
  expect(yield* socket.subscribe("Seats")).toMatchObject({ value: [] })
}, Effect.scoped)

Command.scenario(
  "the template is deployed as the guide says, and a release under writes fails no request",
  () =>
    Effect.gen(function* () {
      const page = yield* Shell.page("docs/guides/operate/deploy.md")
      const terminal = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
      const { directory, paste } = terminal
      const s3 = yield* Effect.forkChild(S3.start)
      Template.copyTo(directory)
      yield* paste(`export NODE_ENV=production\n${Template.buildScript}`)
      yield* paste(blocksOf("docs/guides/operate/tls.md")[0]!.code)

      const archive = (yield* Fiber.join(s3)).toUrl("shop")
      const machines = yield* Effect.forEach(hosts, (n) => makeHost(terminal, n, archive))
      const options = service.environment.RAFT_OPTIONS
      const containers = yield* Effect.forEach(machines, ({ up }) => up("v1", options))
      // The next release has the same page, and is built while the first one starts.
      const migrations = `${directory}/src/migrations.ts`
      const addPrice = ', "ALTER TABLE seats ADD price INTEGER DEFAULT 25"]'
      NodeFs.writeFileSync(migrations, NodeFs.readFileSync(migrations, "utf8").replace("\n]", addPrice))
      yield* paste(Template.buildScript.replace("vite build && ", ""))
      yield* Effect.forEach(containers, ({ awaitStatus }) => awaitStatus(200))
      const origin = yield* startCaddy(terminal)
      yield* checkPage(origin)

      const hold = yield* Http.logInToShop(origin)
      let seats = 0
      let isReleased = false
      const customer = Effect.gen(function* () {
        expect(yield* hold(`seat ${seats++}`)).toBe("204 ")
      }).pipe(Effect.delay("40 millis"), Effect.repeat({ until: () => isReleased }))
      const release = Effect.gen(function* () {
        for (const [at, previous] of containers.entries()) {
          previous.kill("SIGTERM")
          yield* previous.awaitStatus(503)
          expect(yield* previous.healthCheck).toBe(1)
          expect(yield* previous.ended).toBe(0)
          const next = yield* machines[at]!.up("v2", options)
          yield* next.awaitStatus(200)
          expect(yield* next.healthCheck).toBe(0)
        }
        isReleased = true
      })
      yield* Effect.all([release, ...Effect.replicate(customer, 4)], { concurrency: "unbounded" })
      yield* Console.log(`none of ${seats} requests failed`)

      const { output } = yield* paste(`${page.next()}effect-raft sql "SELECT sum(price) FROM seats"`)
      expect(output).toMatch(new RegExp(`\\bv2\\b[^]*\\b${seats}\\b[^]*\\b${25 * seats}\\b`))
      expect(output).not.toMatch(/\bv1\b/)
      const exported = yield* paste(`ARCHIVE='${archive}'\n${page.next()}effect-raft inspect shop.backup`)
      expect(exported.output).toContain("tickets/Shop")
    })
)
