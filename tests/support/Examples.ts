/** Runs examples as processes, with free ports instead of 7001 and so on. */
import * as NodeFs from "node:fs"
import * as NodePath from "node:path"
import * as Effect from "effect/Effect"
import * as Ports from "@effect-raft/cli/cluster/Ports"
import * as Command from "./Command.ts"
import * as Http from "./Http.ts"

/** Copies these files into one directory. Their paths begin at the root of the repository. */
export const install = Effect.fnUntraced(function* (files: ReadonlyArray<string>) {
  const directory = yield* Command.temporaryDirectory
  const base = yield* Ports.reserve((from) =>
    [0, 100, 200, 300].flatMap((kind) => [0, 1, 2, 3, 4, 5, 6].map((n) => from + kind + n))
  )
  NodeFs.symlinkSync(NodePath.join(Command.root, "node_modules"), NodePath.join(directory, "node_modules"))
  NodeFs.writeFileSync(NodePath.join(directory, "package.json"), '{"type":"module"}')
  const withFreePorts = (text: string) =>
    text.replaceAll(/\b7(\d{3})\b/g, (_, port) => String(base + Number(port)))
  for (const file of files) {
    const text = NodeFs.readFileSync(NodePath.join(Command.root, file), "utf8")
    NodeFs.writeFileSync(NodePath.join(directory, NodePath.basename(file)), withFreePorts(text))
  }
  const address = (port: number) => `127.0.0.1:${base + port}`
  const url = (n: number) => `http://${address(100 + n)}`
  return {
    directory,
    address,
    url,
    withFreePorts,
    start: (file: string, ...args: ReadonlyArray<string>) =>
      Command.start(args, "", {
        program: NodePath.join(directory, file),
        shell: 'cd "$DIRECTORY" && exec "$@"',
        env: { DIRECTORY: directory, NODE_COMPILE_CACHE: Command.compileCache }
      }),
    untilReady: (n: number) =>
      Command.until(
        Effect.match(Http.request("GET", `${url(n)}/readyz`), {
          onFailure: () => false,
          onSuccess: ({ status }) => status === 200
        })
      )
  }
})
