/**
 * Checks that the web port stays usable under attack, without a proxy in front of it. Three real processes
 * run the shop that `effect-raft init` creates (`strangers/node.ts`). Another process (`strangers/attack.ts`)
 * runs each of its attacks against the leader, first anonymously and then with a few accounts. Meanwhile, the
 * test uses the shop as an honest web page would.
 *
 * Each attack takes 3 seconds. With `TEST_SCALE=10` it takes 30, and the nodes have the default election
 * timeout. Latency, elections and memory are printed, but not asserted.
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

/** The names of the attacks in `strangers/attack.ts`. */
const attacks = ["uploads", "frames", "connections", "answers", "errors"]
const attackSeconds = scaled(3)
const attackerAccounts = 4

/** The most that all nodes together may log during one attack. */
const maxLogBytes = 100_000

const seatsPerVisit = 10

const programOf = (name: string) => NodePath.resolve(import.meta.dirname, `strangers/${name}.ts`)

/** Starts a guest session at the shop, and returns its cookie. */
const logIn = (url: string) =>
  Effect.promise(async () => {
    const response = await fetch(`${url}/session`, { method: "PUT" })
    return response.headers.get("set-cookie")!.split(";")[0]!
  })

/**
 * Acts as the shop's page: it loads the list of seats, and then holds seats one by one, each for a second.
 * Every hold must succeed. Returns the milliseconds that the loading and each command have taken.
 */
const visit = Effect.fnUntraced(function* (url: string) {
  const shop = MachineAtoms.make(contract, { urls: [`${url}/shop`] })
  const registry = yield* AtomRegistry.AtomRegistry
  const seats = shop.live("Seats", {})
  registry.mount(seats)
  const [loading] = yield* Effect.timed(Effect.timeout(AtomRegistry.getResult(registry, seats), "2 minutes"))
  const hold = registry.get(shop.command("Hold"))
  const millis: Array<number> = []
  while (millis.length < seatsPerVisit) {
    const [took, exit] = yield* Effect.timed(
      Effect.promise(() => hold({ seat: crypto.randomUUID(), seconds: 1 }))
    )
    expect(exit).toEqual(Exit.void)
    millis.push(Duration.toMillis(took))
    yield* Effect.sleep(50)
  }
  return [Duration.toMillis(loading), ...millis]
}, Effect.provide(AtomRegistry.layer))

/** The peak resident memory of a process, or NaN on systems other than Linux. */
const readPeakMebibytes = ({ pid }: Command.Running) => {
  if (process.platform !== "linux") return NaN
  const status = NodeFs.readFileSync(`/proc/${pid}/status`, "utf8")
  const kibibytes = Number(/VmHWM:\s*(\d+)/.exec(status)![1])
  return Math.floor(kibibytes / 1024)
}

afterEach(() => vi.unstubAllGlobals())

Command.scenario(
  "no attack on the web port fails an honest page's command, stops a node or fills the log",
  () =>
    Effect.gen(function* () {
      // Start the nodes. They serve no native clients, so `clientsPort` is free to be the web port.
      const specs = yield* Serving.nodeSpecs(3)
      const members = Object.fromEntries(specs.map(({ id, peerPort }) => [id, `127.0.0.1:${peerPort}`]))
      const config = scale > 1 ? {} : { electionTimeout: "2 seconds" }
      const nodes = yield* Effect.forEach(specs, ({ clientsPort, directory, httpPort, id }) =>
        Command.start(
          [
            JSON.stringify({ nodeId: id, members, directory, config, http: `127.0.0.1:${httpPort}` }),
            `${clientsPort}`
          ],
          "",
          {
            program: programOf("node"),
            // The attack "connections" opens more connections than this.
            shell: 'ulimit -n 2048 && exec "$@"'
          }
        )
      )
      const urls = specs.map(({ clientsPort }) => `http://127.0.0.1:${clientsPort}`)
      yield* Effect.forEach(urls, Http.awaitListening)
      /** Waits until all nodes are ready, and reads the leader and the term. Fails if a node has stopped. */
      const readStatus = Effect.forEach(specs, ({ url }) => Http.awaitReady(url)).pipe(
        Effect.andThen(Http.request("GET", `${specs[0]!.url}/status`)),
        Effect.map(({ text }) => JSON.parse(text) as { readonly leader: string; readonly term: number })
      )
      yield* readStatus

      // Log in once for the honest page, and once for each account of the attacker. Unlike a browser, Node's
      // WebSocket has no cookies, so this subclass adds that of the page.
      const [cookie, ...accounts] = yield* Effect.replicateEffect(logIn(urls[0]!), 1 + attackerAccounts)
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

      for (const attack of attacks)
        for (const cookies of [[], accounts]) {
          // Attack the leader, and visit it until the attacker exits.
          const { leader, term } = yield* readStatus
          const logBytesBefore = countLogBytes()
          const url = urls[specs.findIndex(({ id }) => id === leader)]!
          const args = [attack, new URL(url).port, `${attackSeconds}`, ...cookies]
          const attacker = yield* Effect.forkChild(Command.run(args, "", { program: programOf("attack") }))
          const millis: Array<number> = []
          while (attacker.pollUnsafe() === undefined) millis.push(...(yield* visit(url)))
          const attackerConnections = Number((yield* Fiber.join(attacker)).stdout)
          expect(attackerConnections).toBeGreaterThan(0)

          // Check that all nodes still run, and report what the attack has cost.
          const p99 = millis.toSorted((a, b) => a - b)[Math.floor(0.99 * millis.length)]!
          const elections = (yield* readStatus).term - term
          const logBytes = countLogBytes() - logBytesBefore
          yield* Console.log(
            `${attack}, ${cookies.length} accounts: ${millis.length} calls, p99 ${p99.toFixed(0)} ms, ${elections} elections, ` +
              `peak so far ${Math.max(...nodes.map(readPeakMebibytes))} MiB, log ${logBytes} bytes`
          )
          expect(logBytes).toBeLessThan(maxLogBytes)
        }
    }),
  300_000 + 30_000 * scale
)
