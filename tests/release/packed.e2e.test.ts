/**
 * The packages as others get them: packed once, published to a local registry, and installed in empty
 * directories with an empty home directory. That registry also has a later, broken release of Effect. The
 * tests need the npm registry and a browser.
 */
import { afterAll, beforeAll, expect } from "@effect/vitest"
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { type BrowserContext, chromium, type Page } from "playwright-core"
import { relativeLinks } from "../../tools/check/markdown/relativeLinks.ts"
import * as Chromium from "../../tools/vitest/Chromium.ts"
import template from "../../examples/shop/package.json" with { type: "json" }
import manifest from "../../packages/cli/package.json" with { type: "json" }
import * as ClusterPlan from "@effect-raft/cli/cluster/ClusterPlan"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Http from "../support/Http.ts"
import { addresses, root, type Running, scenario, start, temporaryDirectory } from "../support/Command.ts"
import * as Registry from "./Registry.ts"
import { buy, checkBundle, checkOut, hold, loseReplies, seat, watchFlicker, watchOrders } from "./ShopPage.ts"

const packed = NodePath.join(root, "packed")

const scope = Scope.makeUnsafe()
let shell: Registry.Shell

beforeAll(async () => {
  shell = await Effect.gen(function* () {
    const [registry, printed] = yield* Effect.all(
      [Registry.start, Registry.shell(root, "npx -y pnpm@12 packages")],
      { concurrency: 2 }
    )
    expect(printed).toMatch(/^npm install effect@\d(?!.*etcd).*-node-.*\.tgz\n$/m)
    const order = read(packed, "order.txt").trim().split("\n")
    expect(order.join(" ")).toMatch(
      /^effect-raft-core-.*-transport-tcp-.*-node-.*-kv-.*-etcd-.* effect-raft-\d\S*$/
    )
    for (const archive of order) yield* registry.publish(NodePath.join(packed, archive))
    return registry.shell
  }).pipe(Scope.provide(scope), Effect.provide(NodeServices.layer), Effect.runPromise)
})

afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

const read = (directory: string, file: string) => NodeFs.readFileSync(NodePath.join(directory, file), "utf8")

/** Our packages and Effect's, as the READMEs of the libraries tell their readers to install them. */
const listReadmePackages = () => {
  const words = NodeFs.globSync("packages/!(cli)/README.md", { cwd: root }).flatMap((readme) =>
    /^npm install (?:-D )?(@effect-raft.*)/m.exec(read(root, readme))![1]!.split(" ")
  )
  return [...new Set(words)].filter((word) => word.includes("effect")).join(" ")
}

/** The programs in a README, with the names of their files. */
const programsIn = (readme: string) =>
  Array.from(
    NodeFs.readFileSync(readme, "utf8").matchAll(/^<!-- example: (.*) -->\n```ts\n([\s\S]*?)^```/gm),
    ([, file = "", text = ""]) => [NodePath.basename(file), text] as const
  )

/** The links in the Markdown files of all packages that lead nowhere. */
const brokenLinks = (modules: string) =>
  NodeFs.globSync("{effect-raft,@effect-raft/*}/**/*.md", { cwd: modules }).flatMap((document) =>
    relativeLinks(NodeFs.readFileSync(NodePath.join(modules, document), "utf8"))
      .filter((link) => !NodeFs.existsSync(NodePath.join(modules, NodePath.dirname(document), link)))
      .map((link) => `${document}: ${link}`)
  )

/** The port of the runner in the README of the package for clusters, less 7000. */
const runnerPort = 21

const typeCheck = [
  ...[NodePath.join(root, "node_modules/.bin/tsc"), "--noEmit --declaration --strict"],
  ...["--target es2024 --types node --allowImportingTsExtensions *.ts"]
].join(" ")

scenario(
  "the packed packages: the programs of the READMEs run",
  () =>
    Effect.gen(function* () {
      const home = yield* temporaryDirectory
      const directory = NodePath.join(home, "project")
      const modules = NodePath.join(directory, "node_modules")
      NodeFs.mkdirSync(NodePath.join(directory, "test"), { recursive: true })
      NodeFs.writeFileSync(NodePath.join(directory, "package.json"), '{ "type": "module" }')
      const there = (line: string) => shell(directory, line)
      // In the template's versions, so that they are downloaded once.
      const tools = (["@types/node", "vite", "vitest"] as const).map(
        (name) => `${name}@${template.devDependencies[name]}`
      )
      yield* there(`npm install ${listReadmePackages()} effect-raft ${tools.join(" ")}`)
      expect(read(directory, "package-lock.json")).not.toContain(Registry.brokenEffect)
      const places = NodeFs.globSync(`${modules}/{effect-raft,@effect-raft/*}`)
      expect(places).toHaveLength(NodeFs.globSync(`${packed}/*.tgz`).length)
      for (const place of places) {
        expect(NodeFs.readdirSync(place)).toEqual(
          expect.arrayContaining(["CHANGELOG.md", "LICENSE", "README.md", "package.json"])
        )
      }

      expect(brokenLinks(modules)).toEqual([])
      expect(read(modules, "effect-raft/docs/tutorials/write-a-state-machine.md")).toContain(
        "OVERVIEW.md#install"
      )
      expect(NodeFs.readdirSync(NodePath.join(modules, "effect-raft/docs/guides/operate"))).toContain(
        "run-a-cluster.md"
      )

      // The programs use ports from 7001 on, which may be taken here.
      const base = yield* Effect.orDie(
        Ports.reserve((from) => [...ClusterPlan.portsFrom(from, 3), from + runnerPort])
      )
      const address = (port: number) => `127.0.0.1:${base + port}`
      for (const [file, text] of places.flatMap((place) => programsIn(NodePath.join(place, "README.md"))))
        NodeFs.writeFileSync(
          NodePath.join(directory, file.endsWith(".test.ts") ? "test" : "", file),
          text.replaceAll(/\b7(\d{3})\b/g, (_, port) => String(base + Number(port)))
        )
      const libraries = places
        .filter((place) => place.includes("@effect-raft"))
        .map(
          (place) =>
            JSON.parse(NodeFs.readFileSync(NodePath.join(place, "package.json"), "utf8")) as {
              name: string
              exports: object
            }
        )
      const imports = libraries.flatMap(({ exports, name }) =>
        Object.keys(exports).map((module) => name + module.slice(1))
      )
      NodeFs.writeFileSync(
        NodePath.join(directory, "all.ts"),
        imports.map((module, at) => `export * as m${at} from "${module}"\n`).join("")
      )
      yield* there("node all.ts")
      const internal = `node -e 'import("@effect-raft/core/internal/machines/sessions/Channel").catch(({ code }) => console.log(code))'`
      expect(yield* there(internal)).toBe("ERR_PACKAGE_PATH_NOT_EXPORTED\n")
      expect(yield* there("node node_modules/vitest/vitest.mjs run")).toMatch(/1 passed/)
      yield* there(`${typeCheck} --module nodenext --skipLibCheck false`)
      yield* there(`${typeCheck} --module preserve --moduleResolution bundler --skipLibCheck`)

      // If a node that is closed early happens to lead, it logs its leadership transfer.
      expect(yield* there("node readme-counter.ts")).toMatch(/^2\n2\n(.* INFO .*\n)*$/)
      expect(yield* there("node readme-kv-memory.ts")).toBe("hello\n")
      expect(yield* there("node readme-sqlite.ts")).toBe("users.email\n")
      expect(yield* there("node readme-transport.ts")).toMatch(/^ann$/m)
      expect(yield* there("node readme-storage.ts && node readme-storage.ts")).toBe("1\n2\n")
      expect(yield* there("node readme-cluster.ts")).toMatch(/^greeting\n(.*\n)*hello ann\n/m)
      const startThere = (program: string, ...args: ReadonlyArray<string>) =>
        start(args, "", {
          program: NodePath.join(directory, program),
          shell: 'cd "$DIRECTORY" && exec "$@"',
          env: { DIRECTORY: directory, HOME: home }
        })
      // As a bundle, with the command of the template, and away from the packages.
      const scripts = NodeFs.readFileSync(NodePath.join(root, "examples/shop/package.json"), "utf8")
      const bundle = /rolldown src[^"]*/.exec(scripts)![0].replace("src/node.ts", "readme-dashboard.ts")
      yield* there(`${root}/node_modules/.bin/${bundle} && mv bundle ..`)
      const dashboard = yield* startThere("../bundle/main.mjs")
      const page = yield* Http.request("GET", `http://${address(101)}/`).pipe(
        // 503 until the page is added.
        Effect.filterOrFail(({ status }) => status !== 503),
        Effect.retry({ schedule: Schedule.spaced(100), times: 1_000 })
      )
      expect(page.text).toContain("<title>")
      dashboard.kill("SIGTERM")
      yield* dashboard.ended

      const nodes = yield* Effect.forEach([1, 2, 3], (number) => startThere("readme-node.ts", `${number}`))
      expect(yield* there("node readme-client.ts")).toBe("2\n")
      for (const node of nodes) node.kill("SIGTERM")
      yield* Effect.forEach(nodes, ({ ended }) => ended)

      const command = "node_modules/effect-raft/bundle/effect-raft"
      expect(yield* there(`${command} --version`)).toBe(`effect-raft v${manifest.version}\n`)
    }),
  // It checks types twice.
  600_000
)

scenario("the archives have only regular files, as npm's registry demands and verdaccio does not", () =>
  Effect.gen(function* () {
    const listing = yield* shell(packed, "xargs -n 1 tar -tvzf <order.txt")
    expect(listing).toMatch(/^-rwx.* package\/bundle\/effect-raft$/m)
    expect(listing.match(/^[^-\n].*/gm)).toBeNull()
  })
)

const lockCommands = [
  ["npm install --package-lock-only", "package-lock.json"],
  // By default pnpm would avoid the broken release only because it is new.
  ["pnpm install --lockfile-only --config.minimum-release-age=0", "pnpm-lock.yaml"]
] as const

scenario("a project that leaves the peers to npm or pnpm does not get a later minor release of Effect", () =>
  Effect.gen(function* () {
    for (const [command, lockFile] of lockCommands) {
      const directory = yield* temporaryDirectory
      const dependencies = { "@effect-raft/node": "latest", "@effect-raft/web": "latest" }
      NodeFs.writeFileSync(NodePath.join(directory, "package.json"), JSON.stringify({ dependencies }))
      yield* shell(directory, command)
      expect(read(directory, lockFile)).toContain("@effect/platform-node-shared")
      expect(read(directory, lockFile)).not.toContain(Registry.brokenEffect)
    }
  })
)

scenario("init from an archive: npm and pnpm take none of our packages from the registry", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    yield* shell(directory, `npx -y file:${packed}/effect-raft-${manifest.version}.tgz init .`)
    for (const [command, lockFile] of lockCommands) {
      yield* shell(directory, command)
      expect(read(directory, lockFile)).toContain("file:vendor/effect-raft-storage-file")
      // A registry's package is NAME/-/ARCHIVE to npm, and NAME@VERSION to pnpm.
      expect(read(directory, lockFile)).not.toMatch(/effect-raft(\/[\w-]+)?(\/-\/|@\d)/)
      expect(read(directory, lockFile)).not.toContain(Registry.brokenEffect)
    }
  })
)

scenario(
  "init with pnpm and a Node that is too old: the project gets its own Node, passes its tests and builds",
  () =>
    Effect.gen(function* () {
      const folder = yield* temporaryDirectory
      const oldNode = `#!/bin/sh\n[ "$1" = --version ] && echo v22.19.0 || exec "${process.execPath}" "$@"\n`
      NodeFs.writeFileSync(NodePath.join(folder, "node"), oldNode, { mode: 0o755 })
      const there = (line: string) => shell(folder, `PATH=${folder}:$PATH && ${line}`)
      expect(yield* there("pnpm dlx effect-raft init shop")).toMatch(/needs Node 24\.16 .* 26\.1/)
      expect(yield* there("cd shop && pnpm install && pnpm exec node --version")).toMatch(/^v26\./m)
      expect(yield* there("cd shop && pnpm test")).toMatch(/7 passed/)
      // The bundler only warns about an import that it cannot find.
      expect(yield* there("cd shop && pnpm build 2>&1")).not.toContain("UNRESOLVED_IMPORT")
      expect(NodeFs.readdirSync(NodePath.join(folder, "shop/bundle"))).toEqual(
        expect.arrayContaining(["main.mjs", "public"])
      )
    })
)

/** Opens the port at this offset. Tabs of one `context` share their cookies and connections. */
type Open = (offset: number, context?: BrowserContext) => Promise<Page>

/** Nine tabs are drawn in software, so they are small and without animation. */
const phone = { viewport: { width: 360, height: 720 }, reducedMotion: "reduce" } as const

const edit = (file: string, from: string, to: string) => {
  const text = NodeFs.readFileSync(file, "utf8")
  expect(text).toContain(from)
  NodeFs.writeFileSync(file, text.replace(from, to))
}

/** The server's next release has a migration, and a further field in a payload and in an answer. */
const buildNextRelease = (directory: string) => {
  const source = (name: string) => NodePath.join(directory, "src", name)
  edit(source("migrations.ts"), "\n]", ', "ALTER TABLE seats ADD price INTEGER NOT NULL DEFAULT 25"]')
  edit(source("contract.ts"), "isMine:", "price: Schema.Int, isMine:")
  edit(source("contract.ts"), "{ seat, seconds }", "{ seat, seconds, note: Schema.optionalKey(seat) }")
  edit(source("features/Seats.ts"), "SELECT seat,", "SELECT price, seat,")
  return Effect.runPromise(shell(directory, "npm run build"))
}

/**
 * Ann has eight tabs on the leader, and Bob has one on a follower. No tab is reloaded after the first
 * purchase.
 */
const sellThroughFaults = async (open: Open, cluster: Running, directory: string) => {
  const last = (pattern: string) =>
    Number([...cluster.stdout().matchAll(new RegExp(pattern, "gm"))].at(-1)![1])
  const pidOf = (n: number) => last(`^n${n} .*pid (\\d+)`)
  const leader = last("leader n(\\d) ")
  const ann = await open(300 + leader)
  await seat(ann, "A1, free").waitFor()
  const tabs = [ann]
  while (tabs.length < 8) tabs.push(await open(300 + leader, ann.context()))
  const bob = await open(301 + (leader % 3))
  const lost = await loseReplies(bob)
  const flickers = await Promise.all([...tabs, bob].map(watchFlicker))
  const conflicts = await Promise.all([...tabs, bob].map(watchOrders))
  let annsServer = leader
  const base = Number(new URL(ann.url()).port) - 300 - leader
  ann.on("websocket", (socket) => (annsServer = Number(new URL(socket.url()).port) - base - 300))
  const url = (offset: number) => `http://127.0.0.1:${base + offset}`
  const restart = async (n: number, pid: number) => {
    await Effect.runPromise(cluster.waitForOutput(new RegExp(`pid ${pid}$[^]*^n${n} .*ended`, "m")))
    const started = await ann.request.post(`${url(100)}/faults`, { data: { _tag: "Start", node: `n${n}` } })
    expect(started.status(), await started.text()).toBe(204)
    await Effect.runPromise(cluster.waitForOutput(new RegExp(`pid ${pid}$[^]*^n${n} .*pid (?!${pid})`, "m")))
    await Effect.runPromise(Effect.andThen(Http.awaitListening(url(300 + n)), Http.awaitReady(url(300 + n))))
  }

  await Promise.all(tabs.map((tab, at) => hold(tab, `A${at + 1}`)))
  await ann.getByText("Buy 8 seats").click()
  await ann.getByText(tabs.map((_, at) => `You have ordered A${at + 1}.`).join(" ")).waitFor()
  await buy(bob, "B1")
  expect(lost.size).toBe(2)

  // The leader dies right after the click, before or after it has replied.
  await hold(ann, "B2")
  const killed = pidOf(leader)
  await ann.locator("#buy").click()
  process.kill(killed, "SIGKILL")
  await ann.getByText("You have ordered B2.").waitFor()
  await buy(ann, "B3")
  await restart(leader, killed)

  // The frozen server reads its copy of the checkout when it thaws.
  await hold(ann, "B4")
  const frozen = pidOf(annsServer)
  process.kill(frozen, "SIGSTOP")
  const reply = checkOut(ann, "B4")
  await seat(ann, "B4, your ticket").waitFor()
  await reply
  process.kill(frozen, "SIGCONT")

  await buildNextRelease(directory)
  for (const n of [1, 2, 3]) {
    const pid = pidOf(n)
    process.kill(pid, "SIGTERM")
    await Promise.all([buy(ann, `C${n}`), restart(n, pid)])
  }
  const get = async (page: Page, query: string): Promise<unknown> =>
    (await page.request.get(`${url(301)}/shop/${query}`)).json()
  const pollOptions = { timeout: 60_000 }
  await expect
    .poll(() => get(ann, "Seats"), pollOptions)
    .toContainEqual(expect.objectContaining({ price: 25 }))
  await buy(ann, "C4")

  for (const [page, seats] of [
    [ann, "A1 A2 A3 A4 A5 A6 A7 A8 B2 B3 B4 C1 C2 C3 C4"],
    [bob, "B1"]
  ] as const)
    await expect
      .poll(() => get(page, "Orders"), pollOptions)
      .toMatchObject(seats.split(" ").map((name) => ({ seat: name, status: "paid" })))
  for (const tab of tabs) await seat(tab, "C4, your ticket").waitFor()
  await seat(bob, "C4, sold").waitFor()
  for (const listFlickers of flickers) expect(await listFlickers()).toEqual([])
  for (const listConflicts of conflicts) expect(await listConflicts()).toEqual([])

  // A logout reaches the other tabs, and a copy of the cookie is worthless afterwards.
  const cookies = await ann.context().cookies()
  expect(cookies).toMatchObject([{ name: "session", httpOnly: true }])
  await ann.getByRole("button", { name: "Log out" }).click()
  for (const tab of tabs) await seat(tab, "C4, sold").waitFor()
  await bob.context().addCookies(cookies)
  expect(await get(bob, "Orders")).toMatchObject({ status: 401 })
}

scenario(
  "init with npm: from an empty folder to a seat that is bought in a browser, and eight tabs through faults and a deployment",
  () =>
    Effect.gen(function* () {
      const browser = yield* Effect.acquireRelease(
        Effect.promise(() => chromium.launch(Chromium.find())),
        (launched) => Effect.promise(() => launched.close())
      )
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
      const errors: Array<string> = []
      const open: Open = async (offset, context) => {
        const url = `http://127.0.0.1:${base + offset}`
        await Effect.runPromise(Http.awaitListening(url))
        const page = await (context ?? (await browser.newContext(phone))).newPage()
        page.setDefaultTimeout(120_000)
        page.on("pageerror", ({ message }) => errors.push(message))
        await page.goto(url)
        return page
      }
      const folder = yield* temporaryDirectory
      const directory = NodePath.join(folder, "shop")
      const npmRun = (...args: ReadonlyArray<string>) =>
        start(args, "", {
          // With Vitest's NODE_ENV, Vite would bundle React's development build.
          shell: 'shift 2 && unset NODE_ENV && cd "$DIRECTORY" && exec npm run "$@"',
          env: {
            DIRECTORY: directory,
            PATH: Registry.path,
            PORT: `${base + 1}`,
            DASHBOARD_PORT: `${base + 3}`
          },
          detached: true
        })

      const startedMillis = performance.now()
      yield* shell(folder, "npx -y effect-raft init shop")
      expect(read(directory, "package.json")).toContain(`"@effect-raft/core": "${manifest.version}"`)
      yield* shell(directory, "npm install")
      expect(yield* shell(directory, "npm test")).toMatch(/7 passed/)
      const dev = yield* npmRun("dev")
      yield* dev.waitForOutput(/Listening on/)
      const second = yield* npmRun("dev")
      expect(yield* second.ended).toBe(1)
      expect(second.stderr()).toMatch(/already in use.*PORT/)
      expect(second.stderr()).not.toMatch(/^ +at /m)
      yield* Effect.promise(async () => {
        const page = await open(1)
        await buy(page, "A1")
        // Hot reload keeps the state of the page.
        edit(NodePath.join(directory, "page/Page.tsx"), "at eight", "at nine")
        await page.getByText("Tonight at nine").waitFor()
        await page.getByText("You have ordered A1.").waitFor()
        await page.close()
      })
      const seconds = Math.round((performance.now() - startedMillis) / 1000)
      const [mebibytes] = (yield* shell(directory, "du -sm node_modules")).split("\t")
      yield* Console.log(`From init to a bought seat: ${seconds} s; node_modules has ${mebibytes} MiB`)
      const unwanted = "{@grpc,@effect-raft/{kv,etcd}}"
      expect(NodeFs.globSync(`node_modules/${unwanted}`, { cwd: directory })).toEqual([])
      yield* dev.waitForOutput(/mails order 1/)
      dev.kill("SIGINT")
      yield* dev.ended

      // A second `init` leaves the user's edits alone, and does not bring back a deleted file.
      NodeFs.rmSync(NodePath.join(directory, "README.md"))
      const again = `npx effect-raft init . 2>&1; echo "exit $?"; ls`
      expect(yield* shell(directory, again)).toMatch(/nothing was written.*\nexit 1\n(?![^]*README)/)

      const timing = ["--election-timeout", "2000", "--heartbeat", "200"]
      const cluster = yield* npmRun("cluster", "--", "--base-port", `${base}`, ...timing)
      for (const n of [1, 2, 3]) yield* cluster.waitForOutput(new RegExp(`^n${n} .*leader n\\d `, "m"))
      yield* Console.log(`The page has ${checkBundle(NodePath.join(directory, "bundle/public/assets"))}`)
      yield* Effect.promise(() => sellThroughFaults(open, cluster, directory))
      expect(errors).toEqual([])
      cluster.kill("SIGINT")
      yield* cluster.ended
      expect(cluster.stdout()).toContain("all nodes have stopped")
    }),
  600_000
)

scenario("the packed packages: esbuild bundles them without the SDK for S3, given the guide's banner", () =>
  Effect.gen(function* () {
    const directory = yield* temporaryDirectory
    const libraries = ["archive", "node", "sqlite", "web"].map((name) => `@effect-raft/${name}`)
    const program = libraries.map((name, at) => `export * as m${at} from "${name}"\n`).join("")
    NodeFs.writeFileSync(NodePath.join(directory, "all.mjs"), `${program}console.log("loaded")`)
    NodeFs.writeFileSync(NodePath.join(directory, "package.json"), "{}")
    yield* shell(directory, `npm install ${listReadmePackages()} esbuild@0.28.2`)
    expect(NodeFs.existsSync(NodePath.join(directory, "node_modules/@aws-sdk/client-s3"))).toBe(false)
    const banner = /--banner:js='.*'/.exec(read(root, "docs/guides/operate/deploy.md"))![0]
    yield* shell(
      directory,
      `npx esbuild all.mjs --bundle --platform=node --format=esm --outfile=out.mjs ${banner}`
    )
    expect(yield* shell(directory, "node out.mjs")).toBe("loaded\n")
  })
)

scenario(
  "the packed packages: a CommonJS project loads them, and runs a SQL machine with files under Jest",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      NodeFs.writeFileSync(NodePath.join(directory, "package.json"), '{ "type": "commonjs" }')
      NodeFs.copyFileSync(
        NodePath.join(import.meta.dirname, "under-jest.cjs"),
        NodePath.join(directory, "users.test.js")
      )
      yield* shell(directory, "npm install @effect-raft/node @effect-raft/sqlite jest@30.5.2")
      // Jest has its own `require`, so this checks Node's.
      yield* shell(directory, `node -e 'require("@effect-raft/node"); require("@effect-raft/sqlite")'`)
      const flag = /NODE_OPTIONS=[\w-]+/.exec(read(root, "docs/guides/machines/embedding.md"))![0]
      const { n1 } = yield* addresses
      const printed = yield* shell(directory, `ADDRESS=${n1} ${flag} npx jest --cacheDirectory cache 2>&1`)
      expect(printed).toMatch(/^Tests: +1 passed, 1 total/m)
    })
)
