/**
 * Tests the packages as users get them. They are packed once into _archives_ (`.tgz` files), published to a
 * local registry, and installed with real package managers in empty directories. The home directory starts
 * empty too. The tests need the npm registry, for other people's packages, and Chromium.
 *
 * The local registry also has a later minor release of Effect, `Registry.brokenEffectVersion`, which has no
 * modules. No way of installing our packages may pick it up.
 *
 * The _template_ is the ticket shop in `examples/shop`, which `effect-raft init` copies into a new project.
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
import {
  buy,
  checkBundle,
  checkOut,
  hold,
  logOut,
  loseReplies,
  seat,
  watchFlicker,
  watchOrders,
  watchRefusals
} from "./ShopPage.ts"
import { codeBlocks } from "../../tools/check/markdown/codeBlocks.ts"

/** `pnpm packages` writes the archives here, and lists them in `order.txt` in the order of publication. */
const packed = NodePath.join(root, "packed")

/** The time limit of the two longest tests. */
const longTimeoutMillis = 600_000

/** What Vitest prints when all of the template's tests have passed. */
const templateTestsPassed = /10 passed/

// `effect-raft up` and the READMEs put these ports at fixed offsets from a base port (see ClusterPlan.ts).
const dashboardOffset = 100
const httpOffset = (nodeNumber: number) => 100 + nodeNumber
const webServerOffset = (nodeNumber: number) => 300 + nodeNumber
/** The runner in the README of `@effect-raft/workflows` has the port 7021, and the READMEs' base is 7000. */
const runnerOffset = 21

/** Keeps the registry running until the last test has ended. */
const registryScope = Scope.makeUnsafe()

/**
 * Runs a line of shell in a directory, as a user who knows only the local registry, and returns its output.
 * The line must succeed.
 */
let shell: Registry.Shell

beforeAll(async () => {
  shell = await Effect.gen(function* () {
    const [registry, packOutput] = yield* Effect.all(
      [Registry.start, Registry.shell(root, "npx -y pnpm@12 packages")],
      { concurrency: 2 }
    )
    // Packing suggests a command that installs the basic archives, such as node, but not the one for etcd.
    expect(packOutput).toMatch(/^npm install effect@\d(?!.*etcd).*-node-.*\.tgz\n$/m)
    // A package is published after those that it needs, and the CLI comes last.
    const order = read(packed, "order.txt").trim().split("\n")
    expect(order.join(" ")).toMatch(
      /^effect-raft-core-.*-transport-tcp-.*-node-.*-kv-.*-etcd-.* effect-raft-\d\S*$/
    )
    for (const archive of order) yield* registry.publish(NodePath.join(packed, archive))
    return registry.shell
  }).pipe(Scope.provide(registryScope), Effect.provide(NodeServices.layer), Effect.runPromise)
})

afterAll(() => Effect.runPromise(Scope.close(registryScope, Exit.void)))

const read = (directory: string, file: string) => NodeFs.readFileSync(NodePath.join(directory, file), "utf8")

/** Our packages and Effect's, as the READMEs of the libraries tell their readers to install them. */
const listReadmePackages = () => {
  const words = NodeFs.globSync("packages/!(cli)/README.md", { cwd: root }).flatMap((readme) =>
    /^npm install (?:-D )?(@effect-raft.*)/m.exec(read(root, readme))![1]!.split(" ")
  )
  return [...new Set(words)].filter((word) => word.includes("effect")).join(" ")
}

/** The file name and the text of each code block that a README marks with `<!-- example: FILE -->`. */
const programsIn = (readme: string) =>
  codeBlocks(NodeFs.readFileSync(readme, "utf8"), "ts").flatMap(({ code, marker = "" }) => {
    const file = /^example: (.*)/.exec(marker)?.[1]
    return file === undefined ? [] : [[NodePath.basename(file), code] as const]
  })

/** The relative links that lead nowhere, in the Markdown files of our packages in this `node_modules`. */
const brokenLinks = (modules: string) =>
  NodeFs.globSync("{effect-raft,@effect-raft/*}/**/*.md", { cwd: modules }).flatMap((document) =>
    relativeLinks(NodeFs.readFileSync(NodePath.join(modules, document), "utf8"))
      .filter((link) => !NodeFs.existsSync(NodePath.join(modules, NodePath.dirname(document), link)))
      .map((link) => `${document}: ${link}`)
  )

/** The source of a module that imports all of these modules. */
const importAll = (specifiers: ReadonlyArray<string>) =>
  specifiers.map((specifier, at) => `export * as m${at} from "${specifier}"\n`).join("")

/** The specifier of each module that an installed package exports, such as "@effect-raft/kv/Kv". */
const listPublicModules = (packageDirectory: string) => {
  const { exports, name } = JSON.parse(read(packageDirectory, "package.json")) as {
    name: string
    exports: object
  }
  // An entry is "." or has the form "./Kv".
  return Object.keys(exports).map((entry) => name + entry.slice(1))
}

/** The command that checks the types of the programs in the current directory. */
const typeCheck = [
  NodePath.join(root, "node_modules/.bin/tsc"),
  "--noEmit --declaration --strict",
  "--target es2025 --types node --allowImportingTsExtensions *.ts"
].join(" ")

// These checks share one test, because they share a slow installation.
scenario(
  "installed as the READMEs say, the packages are complete, and the READMEs' programs compile and run",
  () =>
    Effect.gen(function* () {
      // Install all packages in a new project.
      const home = yield* temporaryDirectory
      const directory = NodePath.join(home, "project")
      const modules = NodePath.join(directory, "node_modules")
      NodeFs.mkdirSync(NodePath.join(directory, "test"), { recursive: true })
      NodeFs.writeFileSync(NodePath.join(directory, "package.json"), '{ "type": "module" }')
      const inProject = (line: string) => shell(directory, line)
      // The tools have the template's versions, so that the tests of this file download them only once.
      const tools = (["@types/node", "vite", "vitest"] as const).map(
        (name) => `${name}@${template.devDependencies[name]}`
      )
      yield* inProject(`npm install ${listReadmePackages()} effect-raft ${tools.join(" ")}`)
      expect(read(directory, "package-lock.json")).not.toContain(Registry.brokenEffectVersion)

      // Every archive is installed, with its documents. The CLI's package also has the docs.
      const installed = NodeFs.globSync(`${modules}/{effect-raft,@effect-raft/*}`)
      expect(installed).toHaveLength(NodeFs.globSync(`${packed}/*.tgz`).length)
      for (const packageDirectory of installed) {
        expect(NodeFs.readdirSync(packageDirectory)).toEqual(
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

      // Copy the READMEs' programs into the project. Their ports, from 7001 on, may be taken on this host, so
      // each becomes the same offset from a free base port.
      const base = yield* Effect.orDie(
        Ports.reserve((from) => [...ClusterPlan.portsFrom(from, 3), from + runnerOffset])
      )
      const readmes = installed.map((packageDirectory) => NodePath.join(packageDirectory, "README.md"))
      // The README of the workflows sends its reader to this guide for a first program.
      const workflowsGuide = NodePath.join(root, "docs/guides/workflows/run-workflows.md")
      const programs = [...readmes, workflowsGuide].flatMap(programsIn)
      for (const [file, text] of programs)
        NodeFs.writeFileSync(
          NodePath.join(directory, file.endsWith(".test.ts") ? "test" : "", file),
          text.replaceAll(/\b7(\d{3})\b/g, (_, offset) => String(base + Number(offset)))
        )

      // Every public module of the libraries can be imported, but an internal one cannot.
      const libraries = installed.filter((packageDirectory) => packageDirectory.includes("@effect-raft"))
      NodeFs.writeFileSync(
        NodePath.join(directory, "all.ts"),
        importAll(libraries.flatMap(listPublicModules))
      )
      yield* inProject("node all.ts")
      const importInternal = `node -e 'import("@effect-raft/core/internal/machines/sessions/Channel").catch(({ code }) => console.log(code))'`
      expect(yield* inProject(importInternal)).toBe("ERR_PACKAGE_PATH_NOT_EXPORTED\n")

      // The one test among the programs passes, and all programs compile with both kinds of module
      // resolution.
      expect(yield* inProject("node node_modules/vitest/vitest.mjs run")).toMatch(/1 passed/)
      yield* inProject(`${typeCheck} --module nodenext --skipLibCheck false`)
      yield* inProject(`${typeCheck} --module preserve --moduleResolution bundler --skipLibCheck`)

      // The programs that end by themselves print their results. The counter may also log a leadership
      // transfer, if a node that it closes early happens to lead.
      expect(yield* inProject("node readme-counter.ts")).toMatch(/^2\n2\n(.* INFO .*\n)*$/)
      expect(yield* inProject("node readme-kv-memory.ts")).toBe("hello\n")
      expect(yield* inProject("node readme-sqlite.ts")).toBe("users.email\n")
      expect(yield* inProject("node readme-transport.ts")).toMatch(/^ann$/m)
      expect(yield* inProject("node readme-storage.ts")).toMatch(/^.* n1 starts without data in .*\n1\n$/)
      expect(yield* inProject("node readme-storage.ts")).toBe("2\n")
      expect(yield* inProject("node readme-cluster.ts")).toMatch(/^greeting\n(.*\n)*hello ann\n/m)

      const startInProject = (program: string, ...args: ReadonlyArray<string>) =>
        start(args, "", {
          program: NodePath.join(directory, program),
          shell: 'cd "$DIRECTORY" && exec "$@"',
          env: { DIRECTORY: directory, HOME: home }
        })

      // The dashboard's program serves its page even as a bundle. It is built with the template's command,
      // and moved out of the project, where it cannot find `node_modules`.
      const templateManifest = NodeFs.readFileSync(NodePath.join(root, "examples/shop/package.json"), "utf8")
      const bundleCommand = /rolldown src[^"]*/
        .exec(templateManifest)![0]
        .replace("src/node.ts", "readme-dashboard.ts")
      yield* inProject(`${root}/node_modules/.bin/${bundleCommand} && mv bundle ..`)
      const dashboard = yield* startInProject("../bundle/main.mjs")
      const page = yield* Http.request("GET", `http://127.0.0.1:${base + httpOffset(1)}/`).pipe(
        // The node answers 503 until the page has been added to its server.
        Effect.filterOrFail(({ status }) => status !== 503),
        Effect.retry({ schedule: Schedule.spaced(100), times: 1_000 })
      )
      expect(page.text).toContain("<title>")
      dashboard.kill("SIGTERM")
      yield* dashboard.ended

      // Three processes of the node's program form a cluster, which answers the client's program.
      const nodes = yield* Effect.forEach([1, 2, 3], (number) =>
        startInProject("readme-node.ts", `${number}`)
      )
      expect(yield* inProject("node readme-client.ts")).toBe("2\n")
      for (const node of nodes) node.kill("SIGTERM")
      yield* Effect.forEach(nodes, ({ ended }) => ended)

      // The installed CLI runs.
      const cli = "node_modules/effect-raft/bundle/effect-raft"
      expect(yield* inProject(`${cli} --version`)).toBe(`effect-raft v${manifest.version}\n`)
    }),
  longTimeoutMillis
)

// The local registry would also accept an archive with a link, so publishing there does not check this.
scenario("the archives contain only regular files, because npm's registry refuses others", () =>
  Effect.gen(function* () {
    const listing = yield* shell(packed, "xargs -n 1 tar -tvzf <order.txt")
    // A line begins with the file's mode, whose first character is "-" for a regular file.
    expect(listing).toMatch(/^-rwx.* package\/bundle\/effect-raft$/m)
    expect(listing.match(/^[^-\n].*/gm)).toBeNull()
  })
)

/**
 * For npm and for pnpm: the command that resolves versions without installing, and the file that it writes.
 */
const lockCommands = [
  ["npm install --package-lock-only", "package-lock.json"],
  // By default pnpm would avoid the broken release only because it is new.
  ["pnpm install --lockfile-only --config.minimum-release-age=0", "pnpm-lock.yaml"]
] as const

scenario(
  "a project that leaves the peer dependencies to npm or pnpm does not get a later minor release of Effect",
  () =>
    Effect.gen(function* () {
      for (const [command, lockFile] of lockCommands) {
        const directory = yield* temporaryDirectory
        const dependencies = { "@effect-raft/node": "latest", "@effect-raft/web": "latest" }
        NodeFs.writeFileSync(NodePath.join(directory, "package.json"), JSON.stringify({ dependencies }))
        yield* shell(directory, command)
        expect(read(directory, lockFile)).toContain("@effect/platform-node-shared")
        expect(read(directory, lockFile)).not.toContain(Registry.brokenEffectVersion)
      }
    })
)

scenario(
  "after `init` from the CLI's archive, npm and pnpm take our packages from local files, and none from the registry",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      yield* shell(directory, `npx -y file:${packed}/effect-raft-${manifest.version}.tgz init .`)
      for (const [command, lockFile] of lockCommands) {
        yield* shell(directory, command)
        expect(read(directory, lockFile)).toContain("file:vendor/effect-raft-storage-file")
        // A package from a registry would appear as NAME/-/ARCHIVE in npm's file, and as NAME@VERSION in
        // pnpm's.
        expect(read(directory, lockFile)).not.toMatch(/effect-raft(\/[\w-]+)?(\/-\/|@\d)/)
        expect(read(directory, lockFile)).not.toContain(Registry.brokenEffectVersion)
      }
    })
)

scenario("after `init` with pnpm, the project passes its tests and builds", () =>
  Effect.gen(function* () {
    const folder = yield* temporaryDirectory
    yield* shell(folder, "pnpm dlx effect-raft init shop")
    expect(yield* shell(folder, "cd shop && pnpm install && pnpm test")).toMatch(templateTestsPassed)
    // The bundler only warns about an import that it cannot find.
    expect(yield* shell(folder, "cd shop && pnpm build 2>&1")).not.toContain("UNRESOLVED_IMPORT")
    expect(NodeFs.readdirSync(NodePath.join(folder, "shop/bundle"))).toEqual(
      expect.arrayContaining(["main.mjs", "public"])
    )
  })
)

/**
 * Opens a tab at the port with this offset from the base port. Tabs of one `context` share their cookies and
 * connections. Without a `context`, the tab belongs to a new guest.
 */
type OpenTab = (offset: number, context?: BrowserContext) => Promise<Page>

/** Nine tabs are drawn in software, so they are small and without animation. */
const phone = { viewport: { width: 360, height: 720 }, reducedMotion: "reduce" } as const

/** Replaces the first occurrence of `from` in a file, and fails if there is none. */
const edit = (file: string, from: string, to: string) => {
  const text = NodeFs.readFileSync(file, "utf8")
  expect(text).toContain(from)
  NodeFs.writeFileSync(file, text.replace(from, to))
}

/**
 * Edits the project into its next release, and builds that. The release has a migration that gives each seat
 * a price of 25, the field `price` in an answer, and an optional field in a payload.
 */
const buildNextRelease = (directory: string) => {
  const source = (name: string) => NodePath.join(directory, "src", name)
  edit(source("migrations.ts"), "\n]", ', "ALTER TABLE seats ADD price INTEGER NOT NULL DEFAULT 25"]')
  edit(source("contract.ts"), "isMine:", "price: Schema.Int, isMine:")
  edit(source("contract.ts"), "{ seat, seconds }", "{ seat, seconds, note: Schema.optionalKey(seat) }")
  edit(source("features/Seats.ts"), "SELECT seat,", "SELECT price, seat,")
  return Effect.runPromise(shell(directory, "npm run build"))
}

/**
 * Two guests buy seats while replies are lost, a node is killed, another is frozen, and a new release is
 * deployed. Each purchase must take effect exactly once. `cluster` is the process of `effect-raft up`.
 *
 * Ann has eight tabs on the leader, and Bob has one on a follower. No tab is reloaded after the first
 * purchase, so the pages must recover by themselves.
 */
const sellThroughFaults = async (openTab: OpenTab, cluster: Running, directory: string) => {
  /** The number that `pattern` captures at its last match in the output of `up`. */
  const lastPrintedNumber = (pattern: string) =>
    Number([...cluster.stdout().matchAll(new RegExp(pattern, "gm"))].at(-1)![1])
  const pidOf = (nodeNumber: number) => lastPrintedNumber(`^n${nodeNumber} .*pid (\\d+)`)
  const leader = lastPrintedNumber("leader n(\\d) ")
  const follower = 1 + (leader % 3)

  // Open the tabs. `ann` is the first of Ann's tabs.
  const ann = await openTab(webServerOffset(leader))
  await seat(ann, "A1, free").waitFor()
  const annsTabs = [ann]
  while (annsTabs.length < 8) annsTabs.push(await openTab(webServerOffset(leader), ann.context()))
  const bob = await openTab(webServerOffset(follower))

  // Bob's connection breaks in place of the first reply to each of his commands.
  const keysWithLostReply = await loseReplies(bob)
  // Each tab records if a seat goes back to an earlier state, or if the seats contradict the orders.
  const flickers = await Promise.all([...annsTabs, bob].map(watchFlicker))
  const conflicts = await Promise.all([...annsTabs, bob].map(watchOrders))

  const base = Number(new URL(ann.url()).port) - webServerOffset(leader)
  const url = (offset: number) => `http://127.0.0.1:${base + offset}`

  /** The number of the node to which `ann` has last connected. */
  let annsServer = leader
  ann.on("websocket", (socket) => {
    annsServer = Number(new URL(socket.url()).port) - base - webServerOffset(0)
  })

  /** Waits until a node's process has ended, lets `up` start a new one, and waits until that is ready. */
  const restart = async (nodeNumber: number, oldPid: number) => {
    /** Waits until `up` has printed `text` about the node, after the line with its old pid. */
    const waitForLine = (text: string) =>
      Effect.runPromise(cluster.waitForOutput(new RegExp(`pid ${oldPid}$[^]*^n${nodeNumber} .*${text}`, "m")))
    await waitForLine("ended")
    const started = await ann.request.post(`${url(dashboardOffset)}/faults`, {
      data: { _tag: "Start", node: `n${nodeNumber}` }
    })
    expect(started.status(), await started.text()).toBe(204)
    await waitForLine(`pid (?!${oldPid})`)
    const server = url(webServerOffset(nodeNumber))
    await Effect.runPromise(Effect.andThen(Http.awaitListening(server), Http.awaitReady(server)))
  }

  // Ann holds a seat in each tab, and buys all of them in the first.
  await Promise.all(annsTabs.map((tab, at) => hold(tab, `A${at + 1}`)))
  await ann.getByText("Buy 8 seats").click()
  await ann.getByText("You have bought A1, A2, A3, A4, A5, A6, A7, A8.").waitFor()

  // Bob's purchase succeeds, although a reply to each of its two commands, the hold and the checkout, is
  // lost.
  await buy(bob, "B1")
  expect(keysWithLostReply.size).toBe(2)

  // The leader dies right after the click, before or after it has replied.
  await hold(ann, "B2")
  const killedPid = pidOf(leader)
  await ann.locator("#buy").click()
  process.kill(killedPid, "SIGKILL")
  await seat(ann, "B2, your ticket").waitFor()
  await buy(ann, "B3")
  await restart(leader, killedPid)

  // Ann's server freezes, so the page sends its checkout again through another one. When the first server
  // continues, it reads the original checkout, which must not be applied a second time.
  await hold(ann, "B4")
  const frozenPid = pidOf(annsServer)
  process.kill(frozenPid, "SIGSTOP")
  await checkOut(ann, "B4")
  process.kill(frozenPid, "SIGCONT")

  // Deploy the next release one node at a time, while Ann buys a seat during each restart.
  await buildNextRelease(directory)
  for (const nodeNumber of [1, 2, 3]) {
    const pid = pidOf(nodeNumber)
    process.kill(pid, "SIGTERM")
    await Promise.all([buy(ann, `C${nodeNumber}`), restart(nodeNumber, pid)])
  }

  // The migration runs, and the old page keeps working afterwards.
  /** Runs a query at n1 over HTTP, with the cookies of this page. */
  const query = async (page: Page, name: string): Promise<unknown> =>
    (await page.request.get(`${url(webServerOffset(1))}/shop/${name}`)).json()
  const pollOptions = { timeout: 60_000 }
  await expect
    .poll(() => query(ann, "Seats"), pollOptions)
    .toContainEqual(expect.objectContaining({ price: 25 }))
  await buy(ann, "C4")

  // Each purchase has exactly one order, which is paid. All tabs are up to date, and none has flickered or
  // shown a conflict.
  for (const [page, seats] of [
    [ann, "A1 A2 A3 A4 A5 A6 A7 A8 B2 B3 B4 C1 C2 C3 C4"],
    [bob, "B1"]
  ] as const)
    await expect
      .poll(() => query(page, "Orders"), pollOptions)
      .toMatchObject(seats.split(" ").map((name) => ({ seat: name, status: "paid" })))
  for (const tab of annsTabs) await seat(tab, "C4, your ticket").waitFor()
  await seat(bob, "C4, sold").waitFor()
  for (const listFlickers of flickers) expect(await listFlickers()).toEqual([])
  for (const listConflicts of conflicts) expect(await listConflicts()).toEqual([])

  // A logout reaches the other tabs, and a copy of the cookie is refused afterwards.
  const cookies = await ann.context().cookies()
  expect(cookies).toMatchObject([{ name: "session", httpOnly: true }])
  await logOut(ann)
  for (const tab of annsTabs) await seat(tab, "C4, sold").waitFor()
  await bob.context().addCookies(cookies)
  expect(await query(bob, "Orders")).toMatchObject({ status: 401 })
}

scenario(
  "after `init` with npm, the shop sells seats in a browser, both in development and on a cluster through faults and a deployment",
  () =>
    Effect.gen(function* () {
      const browser = yield* Effect.acquireRelease(
        Effect.promise(() => chromium.launch(Chromium.find())),
        (launched) => Effect.promise(() => launched.close())
      )
      const base = yield* Effect.orDie(Ports.reserve((from) => ClusterPlan.portsFrom(from, 3)))
      const pageErrors: Array<string> = []
      const refusalsByTab: Array<Array<string>> = []
      const openTab: OpenTab = async (offset, context) => {
        const url = `http://127.0.0.1:${base + offset}`
        await Effect.runPromise(Http.awaitListening(url))
        const page = await (context ?? (await browser.newContext(phone))).newPage()
        page.setDefaultTimeout(120_000)
        page.on("pageerror", ({ message }) => pageErrors.push(message))
        refusalsByTab.push(watchRefusals(page))
        await page.goto(url)
        return page
      }
      const folder = yield* temporaryDirectory
      const directory = NodePath.join(folder, "shop")
      // The development server needs three ports: the page's, the one after it, and the dashboard's.
      const devPageOffset = 1
      const devDashboardOffset = 3
      /** Starts `npm run` in the project, in a process group of its own. */
      const npmRun = (...args: ReadonlyArray<string>) =>
        start(args, "", {
          // `shift 2` drops Node and the CLI's path. With Vitest's NODE_ENV, Vite would bundle React's
          // development build.
          shell: 'shift 2 && unset NODE_ENV && cd "$DIRECTORY" && exec npm run "$@"',
          env: {
            DIRECTORY: directory,
            PATH: Registry.searchPath,
            PORT: `${base + devPageOffset}`,
            DASHBOARD_PORT: `${base + devDashboardOffset}`
          },
          detached: true
        })

      // Create the project, install it, and run its tests.
      const startedMillis = performance.now()
      yield* shell(folder, "npx -y effect-raft init shop")
      expect(read(directory, "package.json")).toContain(`"@effect-raft/core": "${manifest.version}"`)
      yield* shell(directory, "npm install")
      expect(yield* shell(directory, "npm test")).toMatch(templateTestsPassed)

      // Start the development server. A second one says that the port is taken, without a stack trace.
      const dev = yield* npmRun("dev")
      yield* dev.waitForOutput(/Listening on/)
      const secondDev = yield* npmRun("dev")
      expect(yield* secondDev.ended).toBe(1)
      expect(secondDev.stderr()).toMatch(/already in use.*PORT/)
      expect(secondDev.stderr()).not.toMatch(/^ +at /m)

      // Buy a seat in the browser, and edit the page's source.
      yield* Effect.promise(async () => {
        const page = await openTab(devPageOffset)
        await buy(page, "A1")
        // Hot reload keeps the elements of the page, and so its state.
        const hall = await page.locator("#hall").elementHandle()
        edit(NodePath.join(directory, "page/Page.tsx"), "at eight", "at nine")
        await page.getByText("Tonight at nine").waitFor()
        expect(await hall.evaluate((element) => element.isConnected)).toBe(true)
        await page.close()
      })
      const seconds = Math.round((performance.now() - startedMillis) / 1000)
      const [mebibytes] = (yield* shell(directory, "du -sm node_modules")).split("\t")
      yield* Console.log(`From init to a bought seat: ${seconds} s; node_modules has ${mebibytes} MiB`)

      // The project does not depend on the key-value store or on gRPC.
      const unwanted = "{@grpc,@effect-raft/{kv,etcd}}"
      expect(NodeFs.globSync(`node_modules/${unwanted}`, { cwd: directory })).toEqual([])

      // The purchase has started the job that mails the order.
      yield* dev.waitForOutput(/mails order 1/)
      dev.kill("SIGINT")
      yield* dev.ended

      // A second `init` leaves the user's edits alone, and does not bring back a deleted file.
      NodeFs.rmSync(NodePath.join(directory, "README.md"))
      const initAgain = `npx effect-raft init . 2>&1; echo "exit $?"; ls`
      expect(yield* shell(directory, initAgain)).toMatch(/nothing was written.*\nexit 1\n(?![^]*README)/)

      // Build the project, and run it on three nodes. `checkBundle` asserts that the page has no server code.
      const timing = ["--election-timeout", "2000", "--heartbeat", "200"]
      const cluster = yield* npmRun("cluster", "--", "--base-port", `${base}`, ...timing)
      for (const nodeNumber of [1, 2, 3])
        yield* cluster.waitForOutput(new RegExp(`^n${nodeNumber} .*leader n\\d `, "m"))
      yield* Console.log(`The page has ${checkBundle(NodePath.join(directory, "bundle/public/assets"))}`)
      yield* Effect.promise(() => sellThroughFaults(openTab, cluster, directory))
      expect(pageErrors).toEqual([])
      expect(refusalsByTab.flat()).toEqual([])
      cluster.kill("SIGINT")
      yield* cluster.ended
      expect(cluster.stdout()).toContain("all nodes have stopped")
    }),
  longTimeoutMillis
)

scenario(
  "with the deployment guide's banner, esbuild bundles the packages although the SDK for S3 is not installed",
  () =>
    Effect.gen(function* () {
      const directory = yield* temporaryDirectory
      const libraries = ["archive", "node", "sqlite", "web"].map((name) => `@effect-raft/${name}`)
      NodeFs.writeFileSync(
        NodePath.join(directory, "all.mjs"),
        `${importAll(libraries)}console.log("loaded")`
      )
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

scenario("a CommonJS project loads the packages, and runs a SQL machine with files under Jest", () =>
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

    // Run the test in `under-jest.cjs` with the option that the guide gives to users of Jest.
    const flag = /NODE_OPTIONS=[\w-]+/.exec(read(root, "docs/guides/machines/embedding.md"))![0]
    const { n1 } = yield* addresses
    const printed = yield* shell(directory, `ADDRESS=${n1} ${flag} npx jest --cacheDirectory cache 2>&1`)
    expect(printed).toMatch(/^Tests: +1 passed, 1 total/m)
  })
)
