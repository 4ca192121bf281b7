/**
 * Runs the example programs of the docs as real processes.
 *
 * The examples have fixed ports from 7000 on, which would collide between tests. So a test runs copies of
 * them, in which these ports are moved to a free range. A port's _offset_ is its distance from 7000, and
 * stays the same in the new range.
 */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import { pathToFileURL } from "node:url"
import * as Effect from "effect/Effect"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "./Command.ts"
import * as Http from "./Http.ts"
import * as Programs from "./Programs.ts"

/**
 * The offsets of the ports that are reserved. By convention, node n listens for its peers at 7000 + n, for
 * HTTP at 7100 + n, for native clients at 7200 + n, and for the web or etcd's clients at 7300 + n.
 */
const portOffsets = [0, 100, 200, 300].flatMap((first) => [0, 1, 2, 3, 4, 5, 6].map((node) => first + node))

const firstHttpOffset = 100

/**
 * Reserves ports, and copies `files` side by side into a temporary directory, in which they can import the
 * repository's packages. Their paths are relative to the root of the repository. The ports and the directory
 * are released when the Scope closes.
 */
export const install = Effect.fnUntraced(function* (files: ReadonlyArray<string>) {
  const directory = yield* Command.temporaryDirectory
  const basePort = yield* Ports.reserve((base) => portOffsets.map((offset) => base + offset))
  NodeFs.symlinkSync(NodePath.join(Command.root, "node_modules"), NodePath.join(directory, "node_modules"))
  NodeFs.writeFileSync(NodePath.join(directory, "package.json"), '{"type":"module"}')
  const withFreePorts = (text: string) =>
    text.replaceAll(/\b7(\d{3})\b/g, (_, offset) => String(basePort + Number(offset)))
  for (const file of files) {
    const text = NodeFs.readFileSync(NodePath.join(Command.root, file), "utf8")
    NodeFs.writeFileSync(NodePath.join(directory, NodePath.basename(file)), withFreePorts(text))
  }
  const address = (offset: number) => `127.0.0.1:${basePort + offset}`
  const url = (node: number) => `http://${address(firstHttpOffset + node)}`
  return {
    directory,
    /** The address that replaces the port with this offset: `address(1)` stands for 127.0.0.1:7001. */
    address,
    /** The URL of a node's HTTP server: `url(1)` stands for http://127.0.0.1:7101. */
    url,
    /** Moves every number from 7000 to 7999 in a text to the new range. */
    withFreePorts,
    /** Makes a program of the directory start faster, by replacing it with an import of its bundle. */
    bundle: Effect.fnUntraced(function* (file: string) {
      const program = NodePath.join(directory, file)
      const bundled = yield* Programs.bundle(program)
      NodeFs.writeFileSync(program, `import "${pathToFileURL(bundled).href}"`)
    }),
    /** Starts a file of the directory with Node, and with that directory as its working directory. */
    start: (file: string, ...args: ReadonlyArray<string>) =>
      Command.start(args, "", {
        program: NodePath.join(directory, file),
        shell: 'cd "$DIRECTORY" && exec "$@"',
        env: { DIRECTORY: directory }
      }),
    /** Waits until the node with this number listens, and reports that it is ready. */
    untilReady: (node: number) =>
      Command.until(
        Effect.match(Http.request("GET", `${url(node)}/readyz`), {
          onFailure: () => false,
          onSuccess: ({ status }) => status === 200
        })
      )
  }
})
