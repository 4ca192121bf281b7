/**
 * Honest pages use the leader's web port while a stranger attacks it, without a proxy. Each attack takes 3
 * seconds. With `TEST_SCALE=10` it takes 30, and the nodes have the default election timeout.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as MachineAtoms from "@effect-raft/web/MachineAtoms"
import { expect } from "@effect/vitest"
import * as Console from "effect/Console"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as AtomRegistry from "effect/reactivity/AtomRegistry"
import { afterEach, vi } from "vitest"
import { scale, scaled } from "../../tools/vitest/Scale.ts"
import { contract } from "../../examples/shop/src/contract.ts"
import * as Command from "../support/Command.ts"
import * as Http from "../support/Http.ts"
import * as Serving from "../support/Serving.ts"

const programOf = (name: string) => NodePath.resolve(import.meta.dirname, `strangers/${name}.ts`)

const logIn = (url: string) =>
  Effect.promise(
    async () => (await fetch(`${url}/session`, { method: "PUT" })).headers.get("set-cookie")!.split(";")[0]!
  )

/**
 * Opens a page, and holds ten seats for a second. Like the template, it shows the seats before one can be
 * picked. Returns how long that took, and then each command.
 */
const visit = Effect.fnUntraced(function* (url: string) {
  const shop = MachineAtoms.make(contract, { urls: [`${url}/shop`] })
  const registry = yield* AtomRegistry.AtomRegistry
  const seats = shop.live("Seats", {})
  registry.mount(seats)
  const [loading] = yield* Effect.timed(Effect.timeout(AtomRegistry.getResult(registry, seats), "2 minutes"))
  const hold = registry.get(shop.command("Hold"))
  const millis: Array<number> = []
  while (millis.length < 10) {
    const [took, exit] = yield* Effect.timed(
      Effect.promise(() => hold({ seat: crypto.randomUUID(), seconds: 1 }))
    )
    expect(exit).toEqual(Exit.void)
    millis.push(Duration.toMillis(took))
    yield* Effect.sleep(50)
  }
  return [Duration.toMillis(loading), ...millis]
}, Effect.provide(AtomRegistry.layer))

const readPeakMebibytes = ({ pid }: Command.Running) =>
  process.platform === "linux"
    ? Number(/VmHWM:\s*(\d+)/.exec(NodeFs.readFileSync(`/proc/${pid}/status`, "utf8"))![1]) >> 10
    : NaN

afterEach(() => vi.unstubAllGlobals())

Command.scenario(
  "no attack fails a page's command, stops a node or fills the log",
  () =>
    Effect.gen(function* () {
      const places = yield* Serving.nodeSpecs(3)
      const members = Object.fromEntries(places.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
      const config = scale > 1 ? {} : { electionTimeout: "2 seconds" }
      const nodes = yield* Effect.forEach(places, ({ clientsPort, directory, httpPort, id }) =>
        Command.start(
          [
            JSON.stringify({ nodeId: id, members, directory, config, http: `127.0.0.1:${httpPort}` }),
            `${clientsPort}`
          ],
          "",
          {
            program: programOf("node"),
            shell: 'ulimit -n 2048 && exec "$@"',
            env: { NODE_COMPILE_CACHE: Command.compileCache }
          }
        )
      )
      const urls = places.map(({ clientsPort }) => `http://127.0.0.1:${clientsPort}`)
      yield* Effect.forEach(urls, Http.awaitListening)
      /** Fails if a node has stopped. */
      const readStatus = Effect.forEach(places, ({ url }) => Http.awaitReady(url)).pipe(
        Effect.andThen(Http.request("GET", `${places[0]!.url}/status`)),
        Effect.map(({ text }) => JSON.parse(text) as { readonly leader: string; readonly term: number })
      )
      yield* readStatus
      const [cookie, ...accounts] = yield* Effect.replicateEffect(logIn(urls[0]!), 5)
      vi.stubGlobal(
        "WebSocket",
        class extends WebSocket {
          constructor(url: string) {
            super(url, { headers: { cookie } } as never)
          }
        }
      )
      const countLogBytes = () =>
        nodes.reduce((sum, { stderr, stdout }) => sum + stdout().length + stderr().length, 0)

      for (const attack of ["uploads", "frames", "connections", "answers", "errors"])
        for (const cookies of [[], accounts]) {
          const [{ leader, term }, loggedBytes] = [yield* readStatus, countLogBytes()]
          const url = urls[places.findIndex(({ id }) => id === leader)]!
          const args = [attack, new URL(url).port, `${scaled(3)}`, ...cookies]
          const attacker = yield* Effect.forkChild(Command.run(args, "", { program: programOf("attack") }))
          const millis: Array<number> = []
          while (attacker.pollUnsafe() === undefined) millis.push(...(yield* visit(url)))
          expect(Number((yield* Fiber.join(attacker)).stdout)).toBeGreaterThan(0)

          const p99 = millis.toSorted((a, b) => a - b)[Math.floor(0.99 * millis.length)]!
          const elections = (yield* readStatus).term - term
          const logBytes = countLogBytes() - loggedBytes
          yield* Console.log(
            `${attack}, ${cookies.length} accounts: ${millis.length} calls, p99 ${p99.toFixed(0)} ms, ${elections} elections, ` +
              `peak so far ${Math.max(...nodes.map(readPeakMebibytes))} MiB, log ${logBytes} bytes`
          )
          expect(logBytes).toBeLessThan(100_000)
        }
    }),
  300_000 + 30_000 * scale
)
