/**
 * Follows the guide docs/guides/operate/deploy.md, which deploys the _template_ to three hosts. The template
 * is the ticket shop in `examples/shop`, from which `effect-raft init` creates a project.
 *
 * The application, the proxy Caddy and the S3 server are real. Docker is not used: a _container_ is a process
 * with the files, the environment and the commands that the Dockerfile and the guide give it, and a _host_ is
 * a directory and a loopback address. All settings are read from the guide and the Dockerfile, so the test
 * fails if they stop working.
 *
 * Neither Caddy nor the client repeats a request, so the test sees every request that fails.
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
import { codeBlocks } from "../../tools/check/markdown/codeBlocks.ts"

/**
 * A shell in the project's directory. Its `paste` runs commands, and its `localize` replaces the addresses
 * 10.0.0.x in a text with loopback addresses, and the ports 7000 to 7999 with free ones.
 */
type Terminal = Effect.Success<ReturnType<typeof Shell.open>>

const hostNumbers = [1, 2, 3]
const templateDirectory = `${Command.root}/examples/shop`

/** How many customers write concurrently during the release. */
const customerCount = 4
/** The price that the migration of the second release gives to each seat. */
const seatPrice = 25

/**
 * Reads a file, and moves the application (port 3000) and the public domain to ports that `localize` replaces
 * with free ones.
 */
const readWithTestPorts = (file: string) =>
  NodeFs.readFileSync(file, "utf8").replaceAll("3000", "7301").replaceAll("tickets.example", "localhost:7300")
const guide = readWithTestPorts(`${Command.root}/docs/guides/operate/deploy.md`)
const dockerfile = readWithTestPorts(`${templateDirectory}/Dockerfile`)

/** The guide's first code block in this language. */
const guideBlock = (language: string) => codeBlocks(guide, language)[0]!.code
const guideEnvFile = guideBlock("ini")
const guideComposeFile = guideBlock("yaml")
const guideCaddyfile = guideBlock("text")

/** The rest of the Dockerfile's first line that begins with `instruction`. */
const dockerfileArgument = (instruction: string) =>
  new RegExp(`^ *${instruction} (.*)`, "m").exec(dockerfile)![1]!

/** The parts of the Compose file that the test uses. */
interface ComposeFile {
  services: { shop: { volumes: ReadonlyArray<string>; environment: { RAFT_OPTIONS: string } } }
}
const composeService = (Result.getOrThrow(Yaml.parse(guideComposeFile)) as ComposeFile).services.shop

/**
 * Prepares host number `n`, and installs its certificates. The returned `startContainer` does the work of
 * Docker Compose.
 *
 * The container's file system is a directory outside the project, so that the application cannot import
 * anything from the project's `node_modules`.
 */
const makeHost = Effect.fnUntraced(function* (
  { directory, localize }: Terminal,
  n: number,
  archiveUrl: string
) {
  const root = yield* Command.temporaryDirectory
  // These three paths are absolute within the container. A volume has the form SOURCE:PATH[:OPTIONS].
  const appPath = dockerfileArgument("COPY bundle")
  const [dataPath, tlsPath] = composeService.volumes.map((volume) => volume.split(":")[1]!)
  expect(dataPath).toBe(dockerfileArgument("VOLUME"))
  NodeFs.mkdirSync(root + dataPath)
  for (const file of [`n${n}.key`, `n${n}.crt`, "ca.crt"])
    NodeFs.cpSync(`${directory}/${file}`, `${root}${tlsPath}/${file}`)

  /** Puts `root` in front of each string in a JSON text that begins with one of the three paths. */
  const movePathsIntoRoot = (json: string) =>
    json.replaceAll(new RegExp(`"(${appPath}|${dataPath}|${tlsPath})/`, "g"), `"${root}$1/`)

  // The guide shows the file of n1. The credentials of `S3.start` are test-id and test-secret.
  const envFile = guideEnvFile
    .replace("n1", `n${n}`)
    .replace("10.0.0.1", `10.0.0.${n}`)
    .replaceAll("your-", "test-")

  /** The container's environment: the image's variables, those of the `.env` file, and RAFT_OPTIONS. */
  const makeEnv = (release: string) => {
    // The Dockerfile has all variables on one line, but `parseEnv` needs a line for each.
    const imageEnv = parseEnv(movePathsIntoRoot(localize(dockerfileArgument("ENV"))).replaceAll('" ', '"\n'))
    const hostEnv = parseEnv(localize(envFile).replace("v1", release).replace(/s3:.*/, archiveUrl))
    const env = { ...imageEnv, ...hostEnv }
    // Like Compose, replace each ${NAME} with the value of that variable.
    const optionsTemplate = movePathsIntoRoot(localize(composeService.environment.RAFT_OPTIONS))
    const options = optionsTemplate.replaceAll(/\$\{(\w+)\}/g, (_, name: string) => env[name]!)
    // Add a long election timeout, so that a busy test host causes no election.
    env["RAFT_OPTIONS"] = options.replace("{", '{ "config": { "electionTimeout": 2000 },')
    return env
  }

  /** Starts a container with the project's current bundle. `release` is the image's tag, such as "v1". */
  const startContainer = Effect.fnUntraced(function* (release: string) {
    NodeFs.cpSync(`${directory}/bundle`, root + appPath, { recursive: true })
    const env = makeEnv(release)
    const nodeDirectory = process.execPath.replace(/node$/, "")
    /**
     * Starts the command of an instruction. `env -i` drops the test's own variables, and `-C` sets the
     * working directory.
     */
    const startCommandOf = (instruction: "ENTRYPOINT" | "CMD") =>
      Command.startProgram("env", [
        ...["-i", "-C", root + dockerfileArgument("WORKDIR"), `PATH=${nodeDirectory}`],
        ...Object.entries(env).map(([name, value]) => `${name}=${value}`),
        ...(JSON.parse(movePathsIntoRoot(dockerfileArgument(instruction))) as ReadonlyArray<string>)
      ])
    const container = yield* startCommandOf("ENTRYPOINT")
    const webUrl = `http://${env["LISTEN_HOST"]}:${env["PORT"]}`
    return {
      ...container,
      /**
       * Runs the Dockerfile's only CMD, which is that of its HEALTHCHECK. Returns the exit code, 0 if
       * healthy.
       */
      healthCheck: Effect.flatMap(startCommandOf("CMD"), ({ ended }) => ended),
      /** Waits until `/readyz` answers with this HTTP status. Fails if the container exits first. */
      awaitReadyzStatus: (expected: number) =>
        Effect.raceFirst(
          Programs.eventually(Http.request("GET", `${webUrl}/readyz`), ({ status }) => status === expected),
          Effect.flatMap(container.ended, (code) => Effect.fail(`n${n} has exited with ${code}`))
        )
    }
  })
  return { startContainer }
})

/**
 * Starts Caddy with the guide's Caddyfile, and returns the shop's public URL. Caddy listens only on loopback,
 * and signs its certificate with a CA of its own, which this process trusts until the Scope closes.
 */
const startCaddy = Effect.fnUntraced(function* ({ directory, localize }: Terminal) {
  const globalOptions = [
    "admin off",
    "default_bind 127.0.0.1",
    "auto_https disable_redirects",
    "skip_install_trust",
    // HTTP/3 would need the UDP port, which `Ports.reserve` holds.
    "servers {\n protocols h1 h2\n}"
  ]
  const config = `${directory}/Caddyfile`
  NodeFs.writeFileSync(config, ["{", ...globalOptions, "}", localize(guideCaddyfile)].join("\n"))
  const env = { XDG_CONFIG_HOME: directory, XDG_DATA_HOME: directory }
  const caddy = yield* Command.startProgram(Programs.find("caddy"), ["run", "--config", config], env)
  yield* Programs.eventually(Effect.sync(caddy.stderr), (log) => log.includes("certificate obtained"))

  const previousCas = NodeTls.getCACertificates()
  yield* Effect.addFinalizer(() => Effect.sync(() => NodeTls.setDefaultCACertificates(previousCas)))
  NodeTls.setDefaultCACertificates([NodeFs.readFileSync(`${directory}/caddy/pki/authorities/local/root.crt`)])
  const origin = localize("https://localhost:7300")
  yield* Http.awaitListening(origin)
  return origin
})

/**
 * Does what a browser does when it opens the shop: it loads the page, starts a session, and subscribes to the
 * held seats over a WebSocket. No seat is held yet.
 */
const checkShopPage = Effect.fnUntraced(function* (origin: string) {
  const html = yield* Effect.promise(async () => (await fetch(origin)).text())
  expect(html).toContain("/assets/")

  const session = yield* Effect.promise(() =>
    fetch(`${origin}/session`, { method: "PUT", headers: { origin } })
  )
  const [cookie = "", ...attributes] = session.headers.get("set-cookie")!.split("; ")
  expect(attributes).toEqual(expect.arrayContaining(["Secure", "HttpOnly"]))

  const socket = yield* PageSocket.connect(`${origin}/shop`, { origin, cookie })
  expect(yield* socket.subscribe("Seats")).toMatchObject({ value: [] })
}, Effect.scoped)

Command.scenario(
  "the template can be deployed as the guide says, and no request fails while a new version is released",
  () =>
    Effect.gen(function* () {
      const guideCommands = yield* Shell.page("docs/guides/operate/deploy.md")
      const terminal = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
      const { directory, paste } = terminal

      // Build the first release and make the certificates, while S3 starts.
      const s3 = yield* Effect.forkChild(S3.start)
      Template.copyTo(directory)
      yield* paste(`export NODE_ENV=production\n${Template.buildScript}`)
      yield* paste(blocksOf("docs/guides/operate/tls.md")[0]!.code)

      // Start the three containers.
      const { toUrl } = yield* Fiber.join(s3)
      const archiveUrl = toUrl("shop")
      const hosts = yield* Effect.forEach(hostNumbers, (n) => makeHost(terminal, n, archiveUrl))
      const containers = yield* Effect.forEach(hosts, ({ startContainer }) => startContainer("v1"))

      // While they start, build the second release, which adds a migration. It has the same web page, so Vite
      // need not run again.
      const migrationsFile = `${directory}/src/migrations.ts`
      const addPrice = `, "ALTER TABLE seats ADD price INTEGER DEFAULT ${seatPrice}"]`
      NodeFs.writeFileSync(
        migrationsFile,
        NodeFs.readFileSync(migrationsFile, "utf8").replace("\n]", addPrice)
      )
      yield* paste(Template.buildScript.replace("vite build && ", ""))

      // Put the proxy in front, and open the shop.
      yield* Effect.forEach(containers, ({ awaitReadyzStatus }) => awaitReadyzStatus(200))
      const origin = yield* startCaddy(terminal)
      yield* checkShopPage(origin)

      // Release the second version on one host after another, while customers keep holding new seats.
      const holdSeat = yield* Http.logInToShop(origin)
      let seatCount = 0
      let isReleased = false
      const customer = Effect.gen(function* () {
        const seat = `seat ${seatCount}`
        seatCount += 1
        // The answer is the HTTP status, a space, and the body, which is empty.
        expect(yield* holdSeat(seat)).toBe("204 ")
      }).pipe(Effect.delay("40 millis"), Effect.repeat({ until: () => isReleased }))
      const release = Effect.gen(function* () {
        for (const [index, previous] of containers.entries()) {
          // Before the old container exits, it reports that it is not ready, so that Caddy stops using it.
          previous.kill("SIGTERM")
          yield* previous.awaitReadyzStatus(503)
          expect(yield* previous.healthCheck).toBe(1)
          expect(yield* previous.ended).toBe(0)

          const next = yield* hosts[index]!.startContainer("v2")
          yield* next.awaitReadyzStatus(200)
          expect(yield* next.healthCheck).toBe(0)
        }
        isReleased = true
      })
      yield* Effect.all([release, ...Effect.replicate(customer, customerCount)], { concurrency: "unbounded" })
      yield* Console.log(`none of ${seatCount} requests failed`)

      // The guide's commands print the nodes' releases and the number of seats. The added query shows that
      // the migration has given each seat its price.
      const { output } = yield* paste(`${guideCommands.next()}effect-raft sql "SELECT sum(price) FROM seats"`)
      expect(output).toMatch(new RegExp(`\\bv2\\b[^]*\\b${seatCount}\\b[^]*\\b${seatPrice * seatCount}\\b`))
      expect(output).not.toMatch(/\bv1\b/)

      // The guide's next commands export a backup from the archive. It must have the shop's state machine.
      const exported = yield* paste(
        `ARCHIVE='${archiveUrl}'\n${guideCommands.next()}effect-raft inspect shop.backup`
      )
      expect(exported.output).toContain("tickets/Shop")
    })
)
