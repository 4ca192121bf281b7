/**
 * Builds two images with real Docker or Podman, and runs a cluster of three containers from each:
 *
 * - the image of the key-value store, as in docs/guides/store/docker.md;
 * - the image of the _template_, as in docs/guides/operate/deploy.md. The template is the ticket shop in
 *   `examples/shop`, from which `effect-raft init` creates a project.
 *
 * The containers have TLS, a read-only root, no capabilities and 512 MiB of memory. Three loopback addresses
 * stand for the guides' hosts 10.0.0.1 to 10.0.0.3. The tests write the guides' addresses and ports, which
 * `Shell.ts` replaces. These tests run only if `CONTAINER_ENGINE` is set.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { build } from "rolldown"
import { sqlitePlugin } from "../../tools/build/sqlite-programs.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Shell from "../support/Shell.ts"
import { blocksOf } from "../support/ShellBlocks.ts"
import * as Engine from "./Engine.ts"

const hostNumbers = [1, 2, 3]

/** A host other than `n`, which a test uses while `n` is down. */
const hostAfter = (n: number) => (n % hostNumbers.length) + 1

/** The exit code of a container after SIGKILL: 128 plus the signal's number. */
const killedExitCode = 137

/** The timeout of each test. It leaves time to download a base image. */
const timeoutMillis = 900_000

/**
 * Opens a shell, makes the certificates with the commands of the TLS guide, and creates a volume for each
 * host. `dataPath` is where the containers mount that volume.
 */
const prepareHosts = Effect.fnUntraced(function* (dataPath: string) {
  const terminal = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
  const { directory, localize, paste } = terminal
  yield* paste(blocksOf("docs/guides/operate/tls.md")[0]!.code)
  // The guides make the container's user the owner of the keys. That needs root, so here everyone may read
  // them.
  yield* paste("mkdir tls && cp n?.key n?.crt ca.crt tls && chmod -R a+rX tls")
  const volumes = yield* Effect.forEach(hostNumbers, () => Engine.makeVolume)
  return {
    ...terminal,
    /** The flags that mount a host's volume, and the certificates. */
    mountsOf: (n: number) => [
      `--volume=${volumes[n - 1]}:${dataPath}`,
      `--volume=${directory}/tls:/tls:ro,z`
    ],
    /** The real address that stands for this port of host `n`. */
    addressOf: (n: number, port: number) => localize(`10.0.0.${n}:${port}`),
    /**
     * Runs the `effect-raft` CLI as an operator, outside the containers, against host `n`. Returns its
     * output.
     */
    runCli: (n: number, args: string) =>
      paste(
        `effect-raft ${args} --endpoint https://10.0.0.${n}:7101 --tls-cert me.crt --tls-key me.key --tls-ca ca.crt`
      ).pipe(Effect.map(({ output }) => output))
  }
})

type Hosts = Effect.Success<ReturnType<typeof prepareHosts>>

/** Waits until `/readyz` of the node's admin API succeeds. Fails as soon as the container has exited. */
const awaitReady = ({ paste }: Hosts, n: number, container: Engine.Container) => {
  const curl = `curl --cacert ca.crt --cert me.crt --key me.key https://10.0.0.${n}:7101/readyz`
  return Effect.gen(function* () {
    yield* Effect.sleep("250 millis")
    expect(yield* container.isRunning, `n${n} is running`).toBe(true)
    const { output } = yield* paste(`${curl} > /dev/null 2>&1 && echo ready || true`)
    return output !== ""
  }).pipe(Command.until)
}

const awaitAllReady = (cluster: Hosts, containers: ReadonlyArray<Engine.Container>) =>
  Effect.forEach(hostNumbers, (n) => awaitReady(cluster, n, containers[n - 1]!))

/** Kills all containers, so that only the volumes have the data, and starts them again. */
const killAndRestart = Effect.fnUntraced(function* (
  cluster: Hosts,
  containers: ReadonlyArray<Engine.Container>
) {
  const codes = yield* Effect.forEach(containers, ({ kill }) => kill, { concurrency: "unbounded" })
  expect(codes).toEqual([killedExitCode, killedExitCode, killedExitCode])
  yield* Effect.forEach(containers, ({ start }) => start)
  yield* awaitAllReady(cluster, containers)
})

/**
 * Builds the store's image, and returns its name. The build context gets the files that the commands in
 * docker.md put into `deploy/build`, except that Node is the binary that runs this test.
 */
const buildStoreImage = Effect.gen(function* () {
  const context = yield* Command.temporaryDirectory
  NodeFs.cpSync(`${Command.root}/deploy/Dockerfile`, `${context}/Dockerfile`)
  NodeFs.cpSync(NodePath.dirname(Command.bundle), `${context}/build/effect-raft`, { recursive: true })
  NodeFs.cpSync(process.execPath, `${context}/build/node_modules/node-linux-${process.arch}/bin/node`)
  return yield* Engine.buildImage(context)
})

Command.scenario(
  "the store's containers keep every write through a rolling restart and a kill of all three",
  () =>
    Effect.gen(function* () {
      const image = yield* buildStoreImage
      const cluster = yield* prepareHosts("/var/lib/effect-raft")
      const { addressOf, runCli, mountsOf } = cluster
      const tlsFlagsOf = (n: number) => [
        `--tls-cert=/tls/n${n}.crt`,
        `--tls-key=/tls/n${n}.key`,
        "--tls-ca=/tls/ca.crt"
      ]
      const start = (n: number, membership: ReadonlyArray<string>) =>
        Engine.startContainer([
          ...mountsOf(n),
          ...[image, "serve", `--node-id=n${n}`, `--directory=/var/lib/effect-raft/n${n}`],
          ...[`--listen=${addressOf(n, 7001)}`, `--http=${addressOf(n, 7101)}`],
          ...[`--clients=${addressOf(n, 7201)}`, "--election-timeout=2000"],
          ...membership,
          ...tlsFlagsOf(n)
        ])

      // Start a new cluster.
      const members = hostNumbers.map((n) => `--member=n${n}=${addressOf(n, 7001)}`)
      const containers = yield* Effect.forEach(hostNumbers, (n) => start(n, members))
      yield* awaitAllReady(cluster, containers)

      // Replace one container after another, and write a key while each is down. Then kill them all.
      for (const n of hostNumbers) {
        expect(yield* containers[n - 1]!.stop).toBe(0)
        yield* runCli(hostAfter(n), `put without-n${n} written-${n}`)
        containers[n - 1] = yield* start(n, ["--join"])
        yield* awaitReady(cluster, n, containers[n - 1]!)
      }
      yield* killAndRestart(cluster, containers)

      // Each node has the write that it has missed. The CLI runs inside the container here, as it also does
      // in the guides.
      for (const n of hostNumbers) {
        const get = ["get", `without-n${n}`, `--endpoint=https://${addressOf(n, 7101)}`, ...tlsFlagsOf(n)]
        expect(yield* containers[n - 1]!.exec("effect-raft", ...get)).toBe(`written-${n}`)
      }
    }),
  timeoutMillis
)

/**
 * Bundles the server of the project in `directory` and builds its image, like `npm run build` and `docker
 * build`. Returns the image's name. The plugin adds the programs of the SQL child process and threads, which
 * only the published package has built in.
 */
const buildShopImage = Effect.fnUntraced(function* (directory: string) {
  const output = {
    dir: `${directory}/bundle`,
    entryFileNames: "main.mjs",
    chunkFileNames: "[name]-[hash].mjs"
  }
  const input = `${directory}/src/node.ts`
  yield* Effect.promise(() => build({ input, platform: "node", plugins: [sqlitePlugin], output }))

  // The Dockerfile copies the published CLI from `node_modules`. The project's `node_modules` is a link to
  // that of the repository, which lacks it, so the build needs a separate context.
  const context = yield* Command.temporaryDirectory
  for (const name of ["Dockerfile", ".dockerignore", "bundle"])
    NodeFs.cpSync(`${directory}/${name}`, `${context}/${name}`, { recursive: true })
  const cliDirectory = `${context}/node_modules/effect-raft/bundle`
  NodeFs.cpSync(NodePath.dirname(Command.bundle), cliDirectory, { recursive: true })
  return yield* Engine.buildImage(context)
})

/** More rows than a query may visit on the event loop (`maxQueryRows`, by default 250,000). */
const visitCount = 300_000

/**
 * The migration of the second release. Its rows are so wide that SQLite sorts them in a temporary file.
 * Multiplying by the prime 7919 shuffles the pages, and keeps them all different.
 */
const addVisitsMigration = `
  CREATE TABLE visits (id INTEGER PRIMARY KEY, page TEXT);
  WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < ${visitCount})
  INSERT INTO visits SELECT id, printf('%0100d', id * 7919 % ${visitCount}) FROM ids`

Command.scenario(
  "the template's containers keep every write through a release and a kill of all three, and run slow SQL in a child process",
  () =>
    Effect.gen(function* () {
      const cluster = yield* prepareHosts("/data")
      const { addressOf, runCli, directory, mountsOf, paste } = cluster

      // Build the images of two releases. The second has an additional migration.
      NodeFs.cpSync(`${Command.root}/examples/shop`, directory, { recursive: true })
      yield* paste("mv _dockerignore .dockerignore && NODE_ENV=production vite build")
      const v1 = yield* buildShopImage(directory)
      NodeFs.appendFileSync(
        `${directory}/src/migrations.ts`,
        `migrations.push(${JSON.stringify(addVisitsMigration)})`
      )
      const v2 = yield* buildShopImage(directory)

      /** The URL of the shop's web server on host `n`. */
      const urlOf = (n: number) => `http://${addressOf(n, 7301)}`
      const start = (n: number, image: string, membership: object) => {
        const { hostname, port } = new URL(urlOf(n))
        const options = {
          nodeId: `n${n}`,
          directory: "/data/raft",
          address: addressOf(n, 7001),
          http: addressOf(n, 7101),
          tls: {
            certFile: `/tls/n${n}.crt`,
            keyFile: `/tls/n${n}.key`,
            caFile: "/tls/ca.crt"
          },
          ...membership
        }
        const env = [`LISTEN_HOST=${hostname}`, `PORT=${port}`, `RAFT_OPTIONS=${JSON.stringify(options)}`]
        return Engine.startContainer([...mountsOf(n), ...env.map((variable) => `--env=${variable}`), image])
      }
      const awaitServing = (n: number) =>
        Effect.andThen(Http.awaitListening(urlOf(n)), Http.awaitReady(urlOf(n)))
      /**
       * Holds a seat as a new guest. Returns the HTTP status, a space and the body, which is "204 " for
       * success.
       */
      const hold = (n: number, seat: string) =>
        Effect.flatMap(Http.logInToShop(urlOf(n)), (holdSeat) => holdSeat(seat))

      // Start a new cluster with the first release.
      const members = Object.fromEntries(hostNumbers.map((n) => [`n${n}`, addressOf(n, 7001)]))
      const containers = yield* Effect.forEach(hostNumbers, (n) => start(n, v1, { members }))
      yield* awaitAllReady(cluster, containers)
      yield* Effect.forEach(hostNumbers, awaitServing)
      expect((yield* Http.request("GET", urlOf(1))).text).toContain("/assets/")

      // Release the second version on one host after another, and hold a seat while each is down. Then kill
      // all containers.
      for (const n of hostNumbers) {
        expect(yield* containers[n - 1]!.stop).toBe(0)
        expect(yield* hold(hostAfter(n), `without n${n}`)).toBe("204 ")
        containers[n - 1] = yield* start(n, v2, { join: true })
        yield* awaitAllReady(cluster, containers)
        yield* awaitServing(n)
        yield* containers[n - 1]!.checkHealth
      }
      yield* killAndRestart(cluster, containers)

      // Every node counts four seats: the three from the release, and one more.
      yield* awaitServing(1)
      expect(yield* hold(1, "after the kill")).toBe("204 ")
      for (const n of hostNumbers)
        expect(yield* runCli(n, "sql 'SELECT count(*) AS seats FROM seats'")).toMatch(/^ *4$/m)

      // This query visits so many rows that it succeeds only in a child process. On the event loop, it would
      // fail with QueryTooExpensive.
      const report = "SELECT count(*) AS pages FROM (SELECT page FROM visits GROUP BY page)"
      expect(yield* runCli(1, `sql '${report}'`)).toContain(`${visitCount}`)

      // The image also has the CLI.
      expect(yield* containers[0]!.exec("effect-raft", "--version")).toContain("effect-raft")

      // One of the containers runs the SQL child process. `|| true` is needed because a process of the health
      // check may end while `cat` runs.
      const commandLines = yield* Effect.forEach(containers, ({ exec }) =>
        exec("sh", "-c", "cat /proc/[0-9]*/cmdline || true")
      )
      expect(commandLines.join()).toContain("effect-raft-sql")
    }),
  timeoutMillis
)
