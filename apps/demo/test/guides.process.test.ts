/** The commands in the guides for users of other stores are tried, in their order. */
import { readFileSync } from "node:fs"
import { resolve } from "node:path"
import { describe, expect } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import { scenario } from "./Command.ts"
import * as InProcess from "./InProcess.ts"
import * as Serving from "./Serving.ts"

const guides = resolve(import.meta.dirname, "../../../docs/guides")

/** The commands in the second column of the tables. */
const commandsIn = (guide: string): ReadonlyArray<string> =>
  Array.from(
    readFileSync(resolve(guides, guide), "utf8").matchAll(/\| `(effect-raft [^`]*)` \|$/gm),
    ([, command]) => command!
  )

/** These run until they are stopped, need another node, or write a file. */
const isTried = (command: string): boolean => !/^effect-raft (watch|member add|transfer|backup)/.test(command)

/** The arguments of a line for a shell. */
const argumentsIn = (command: string): ReadonlyArray<string> =>
  Array.from(
    command.replace("./deploy.sh", "true").matchAll(/'([^']*)'|(\S+)/g),
    ([, quoted, plain]) => quoted ?? plain!
  ).slice(1)

describe("the commands in the guide for users of", () => {
  for (const guide of ["from-consul.md", "from-redis.md"])
    scenario(guide, () =>
      Effect.gen(function* () {
        const [place] = yield* Serving.places(1)
        yield* InProcess.serve(place!)
        const commands = commandsIn(guide)
        expect(commands.length).toBeGreaterThan(5)
        const node = ConfigProvider.layer(
          ConfigProvider.fromEnv({ env: { EFFECT_RAFT_ENDPOINT: place!.url } })
        )
        for (const command of commands.filter(isTried)) {
          const ended = yield* Effect.provide(InProcess.run(argumentsIn(command)), node)
          expect([command, ended.code, ended.errorLines]).toEqual([command, 0, []])
        }
      })
    )
})
