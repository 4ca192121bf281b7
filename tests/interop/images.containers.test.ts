/**
 * Builds the image of the store and that of the template, and runs three containers of each: with TLS, a
 * read-only root, no capabilities and 512 MiB of memory. Three loopback addresses stand for the hosts of
 * docker.md and deploy.md.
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

const hosts = [1, 2, 3]

/** Includes the download of a base image. */
const timeoutMillis = 900_000

/** A shell with the certificates of tls.md, and for each host the flags that mount its volume at `data`. */
const prepareHosts = Effect.fnUntraced(function* (data: string) {
  const terminal = yield* Shell.open([], [`${Command.root}/node_modules/.bin`])
  const { directory, localized, paste } = terminal
  yield* paste(blocksOf("docs/guides/operate/tls.md")[0]!.code)
  // Only root could give the keys to the container's user, as the guides do.
  yield* paste("mkdir tls && cp n?.key n?.crt ca.crt tls && chmod -R a+rX tls")
  const volumes = yield* Effect.forEach(hosts, () => Engine.makeVolume)
  return {
    ...terminal,
    mountsOf: (n: number) => [`--volume=${volumes[n - 1]}:${data}`, `--volume=${directory}/tls:/tls:ro,z`],
    addressOf: (n: number, port: number) => localized(`10.0.0.${n}:${port}`),
    /** Runs `effect-raft` as an operator, outside the containers. */
    admin: (n: number, args: string) =>
      paste(
        `effect-raft ${args} --endpoint https://10.0.0.${n}:7101 --tls-cert me.crt --tls-key me.key --tls-ca ca.crt`
      ).pipe(Effect.map(({ output }) => output))
  }
})

type Hosts = Effect.Success<ReturnType<typeof prepareHosts>>

/** Waits for `/readyz` of the admin API, and fails as soon as the container has exited. */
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
  Effect.forEach(hosts, (n) => awaitReady(cluster, n, containers[n - 1]!))

/** Kills all containers, so that only the volumes have the data, and starts them again. */
const killAndRestart = Effect.fnUntraced(function* (
  cluster: Hosts,
  containers: ReadonlyArray<Engine.Container>
) {
  const codes = yield* Effect.forEach(containers, ({ kill }) => kill, { concurrency: "unbounded" })
  expect(codes).toEqual([137, 137, 137])
  yield* Effect.forEach(containers, ({ start }) => start)
  yield* awaitAllReady(cluster, containers)
})

/**
 * Has the files that the commands in docker.md put into `deploy/build`, with the Node that runs this test.
 */
const buildStore = Effect.gen(function* () {
  const context = yield* Command.temporaryDirectory
  NodeFs.cpSync(`${Command.root}/deploy/Dockerfile`, `${context}/Dockerfile`)
  NodeFs.cpSync(NodePath.dirname(Command.bundle), `${context}/build/effect-raft`, { recursive: true })
  NodeFs.cpSync(process.execPath, `${context}/build/node_modules/node-linux-${process.arch}/bin/node`)
  return yield* Engine.buildImage(context)
})

Command.scenario(
  "the store's containers keep every write through a rolling restart and a kill",
  () =>
    Effect.gen(function* () {
      const image = yield* buildStore
      const cluster = yield* prepareHosts("/var/lib/effect-raft")
      const { addressOf, admin, mountsOf } = cluster
      const tlsOf = (n: number) => [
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
          ...tlsOf(n)
        ])
      const members = hosts.map((n) => `--member=n${n}=${addressOf(n, 7001)}`)
      const containers = yield* Effect.forEach(hosts, (n) => start(n, members))
      yield* awaitAllReady(cluster, containers)

      for (const n of hosts) {
        expect(yield* containers[n - 1]!.stop).toBe(0)
        yield* admin((n % 3) + 1, `put without-n${n} written-${n}`)
        containers[n - 1] = yield* start(n, ["--join"])
        yield* awaitReady(cluster, n, containers[n - 1]!)
      }
      yield* killAndRestart(cluster, containers)

      // The guides also run the command inside a container.
      for (const n of hosts) {
        const get = ["get", `without-n${n}`, `--endpoint=https://${addressOf(n, 7101)}`, ...tlsOf(n)]
        expect(yield* containers[n - 1]!.exec("effect-raft", ...get)).toBe(`written-${n}`)
      }
    }),
  timeoutMillis
)

/**
 * Like `npm run build` and `docker build`. The plugin adds the programs of the SQL child process and threads,
 * as the published package has them.
 */
const buildShop = Effect.fnUntraced(function* (directory: string) {
  const output = {
    dir: `${directory}/bundle`,
    entryFileNames: "main.mjs",
    chunkFileNames: "[name]-[hash].mjs"
  }
  const input = `${directory}/src/node.ts`
  yield* Effect.promise(() => build({ input, platform: "node", plugins: [sqlitePlugin], output }))
  // The project's `node_modules` is a link to that of the repository, which lacks the published command.
  const context = yield* Command.temporaryDirectory
  for (const name of ["Dockerfile", ".dockerignore", "bundle"])
    NodeFs.cpSync(`${directory}/${name}`, `${context}/${name}`, { recursive: true })
  const command = `${context}/node_modules/effect-raft/bundle`
  NodeFs.cpSync(NodePath.dirname(Command.bundle), command, { recursive: true })
  return yield* Engine.buildImage(context)
})

/** More rows than `maxQueryRows`, and so wide that SQLite sorts them in a temporary file. */
const visits = 300_000
const addVisits = `
  CREATE TABLE visits (id INTEGER PRIMARY KEY, page TEXT);
  WITH RECURSIVE ids (id) AS (SELECT 1 UNION ALL SELECT id + 1 FROM ids WHERE id < ${visits})
  INSERT INTO visits SELECT id, printf('%0100d', id * 7919 % ${visits}) FROM ids`

Command.scenario(
  "the template's containers keep every write through a release and a kill, and run slow SQL in a child process",
  () =>
    Effect.gen(function* () {
      const cluster = yield* prepareHosts("/data")
      const { addressOf, admin, directory, mountsOf, paste } = cluster
      NodeFs.cpSync(`${Command.root}/examples/shop`, directory, { recursive: true })
      yield* paste("mv _dockerignore .dockerignore && NODE_ENV=production vite build")
      const v1 = yield* buildShop(directory)
      NodeFs.appendFileSync(`${directory}/src/migrations.ts`, `migrations.push(${JSON.stringify(addVisits)})`)
      const v2 = yield* buildShop(directory)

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
      const hold = (n: number, seat: string) =>
        Effect.flatMap(Http.logInToShop(urlOf(n)), (holdSeat) => holdSeat(seat))
      const members = Object.fromEntries(hosts.map((n) => [`n${n}`, addressOf(n, 7001)]))
      const containers = yield* Effect.forEach(hosts, (n) => start(n, v1, { members }))
      yield* awaitAllReady(cluster, containers)
      yield* Effect.forEach(hosts, awaitServing)
      expect((yield* Http.request("GET", urlOf(1))).text).toContain("/assets/")

      for (const n of hosts) {
        expect(yield* containers[n - 1]!.stop).toBe(0)
        expect(yield* hold((n % 3) + 1, `without n${n}`)).toBe("204 ")
        containers[n - 1] = yield* start(n, v2, { join: true })
        yield* awaitAllReady(cluster, containers)
        yield* awaitServing(n)
        yield* containers[n - 1]!.checkHealth
      }
      yield* killAndRestart(cluster, containers)

      yield* awaitServing(1)
      expect(yield* hold(1, "after the kill")).toBe("204 ")
      for (const n of hosts)
        expect(yield* admin(n, "sql 'SELECT count(*) AS seats FROM seats'")).toMatch(/^ *4$/m)

      // Without a child process, this query fails with QueryTooExpensive.
      const report = "SELECT count(*) AS pages FROM (SELECT page FROM visits GROUP BY page)"
      expect(yield* admin(1, `sql '${report}'`)).toContain(`${visits}`)
      expect(yield* containers[0]!.exec("effect-raft", "--version")).toContain("effect-raft")
      // A process of the health check may end while `cat` runs.
      const commands = yield* Effect.forEach(containers, ({ exec }) =>
        exec("sh", "-c", "cat /proc/[0-9]*/cmdline || true")
      )
      expect(commands.join()).toContain("effect-raft-sql")
    }),
  timeoutMillis
)
