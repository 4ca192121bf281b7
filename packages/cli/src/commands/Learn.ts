/**
 * `effect-raft learn` serves the interactive page that explains Raft (`apps/learn`), on the loopback
 * interface only. The page simulates its cluster in the browser, so this command is just a static file
 * server.
 */
import * as NodeChildProcess from "node:child_process"
import * as NodeHttp from "node:http"
import * as NodePath from "node:path"
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Stdio from "effect/Stdio"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import type { ServeError } from "effect/http/HttpServerError"
import * as HttpServer from "effect/http/HttpServer"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as HttpStaticServer from "effect/http/HttpStaticServer"
import * as Host from "effect/net/Host"
import * as ChildProcess from "effect/process/ChildProcess"
import { ChildProcessSpawner } from "effect/process/ChildProcessSpawner"
import * as StandardOutput from "../StandardOutput.ts"
import { fail, untilStopped } from "../ExitCode.ts"
import * as Flags from "../flags/Flags.ts"
import * as Ports from "../cluster/Ports.ts"

/**
 * Returns the directory with the page's files. The built CLI ships with them. When the CLI runs from the
 * repository's sources, the page is built first, which takes about a second.
 */
const prepareSite = Effect.gen(function* () {
  const isBundle = !import.meta.filename.endsWith(".ts")
  if (isBundle) return NodePath.join(import.meta.dirname, "site")
  const root = NodePath.resolve(import.meta.dirname, "../../../..")
  const build = ChildProcess.make(process.execPath, [NodePath.join(root, "tools/build/learn.ts")], {
    stdout: "ignore",
    stderr: "inherit"
  })
  const code = yield* ChildProcessSpawner.use((spawner) => spawner.exitCode(build))
  if (code !== 0) return yield* fail(`The page could not be built: exit code ${code}`)
  return NodePath.join(root, "apps/learn/site")
})

const portFlag = Flags.intAtLeast("port", 0).pipe(
  Flag.withMetavar("PORT"),
  Flag.withDescription("The port on 127.0.0.1, 0 for any free one; 7200 by default"),
  Flag.filter(
    (port) => port < 65_536 && !Ports.isBlocked(port),
    () => "a port up to 65535 that browsers do not block"
  ),
  Flag.withDefault(7_200)
)

/**
 * The page sets its own Content Security Policy in a `<meta>` tag. But `frame-ancestors`, which keeps other
 * pages from showing it in a frame, only works in an HTTP header.
 */
const securityHeaders = {
  "content-security-policy": "frame-ancestors 'none'",
  "x-content-type-options": "nosniff"
}

const listenAt = (address: Host.HostPort) =>
  // Effect closes the connection after a request that offers an upgrade, such as to `h2c`, so ignore offers.
  NodeHttpServer.make(() => NodeHttp.createServer({ shouldUpgradeCallback: () => false }), {
    host: Host.formatHost(address.host),
    port: address.port,
    gracefulShutdownTimeout: 1_000
  }).pipe(
    Effect.mapError(({ cause }: ServeError) => {
      const isUsed = (cause as NodeJS.ErrnoException).code === "EADDRINUSE"
      const reason = isUsed ? "the port is in use. Choose another one with --port" : String(cause)
      return fail(`Cannot listen on ${Host.formatHostPort(address)}: ${reason}`)
    })
  )

/**
 * Tries to open the URL in the user's browser. Outside macOS and Windows, it does so only in a graphical
 * session. Errors are ignored, because the URL has been printed anyway.
 */
const openInBrowser = (url: string): void => {
  const isDesktop = "DISPLAY" in process.env || "WAYLAND_DISPLAY" in process.env
  const programs: Partial<Record<NodeJS.Platform, string>> = { darwin: "open", win32: "explorer" }
  const program = programs[process.platform] ?? (isDesktop ? "xdg-open" : undefined)
  if (program === undefined) return
  // `detached` gives the browser its own process group, so that Ctrl-C stops this server without closing the
  // browser.
  const opener = NodeChildProcess.spawn(program, [url], { detached: true, stdio: "ignore" })
  opener.on("error", () => undefined).unref()
}

export const learn = Command.make(
  "learn",
  { port: portFlag },
  Effect.fnUntraced(
    function* ({ port }) {
      const server = yield* listenAt(Ports.at(port))
      const files = yield* HttpStaticServer.make({ root: yield* prepareSite, cacheControl: "no-cache" })
      yield* server.serve(
        files.pipe(
          // Turn errors such as "not found" into responses first, so that they get the headers too.
          Effect.catch(HttpServerRespondable.toResponse),
          Effect.map(HttpServerResponse.setHeaders(securityHeaders))
        )
      )
      const url = HttpServer.formatAddress(server.address)
      yield* Console.log(`${url} (Ctrl-C to stop)`)
      const stdio = yield* Stdio.Stdio
      if (yield* stdio.stdoutIsTerminal) openInBrowser(url)
      return yield* Effect.never
    },
    Effect.scoped,
    Effect.provide(NodeHttpServer.layerHttpServices),
    untilStopped,
    StandardOutput.optional
  )
).pipe(
  Command.withDescription(
    "Show a page that explains Raft with stories and lets you experiment with a cluster. It runs in the browser; this " +
      "command only serves its files, on 127.0.0.1. On a terminal it also opens the browser. Exit codes: 0 stopped by Ctrl-C " +
      "or SIGTERM; 1 the port is in use; 2 wrong usage."
  ),
  Command.withShortDescription("Show a page that explains Raft")
)
