/**
 * Follows docs/guides/operate/deploy-a-state-machine.md with the tutorial's seat reservations. The nodes are
 * real processes with TLS. Unlike in the guide, they share one directory with an archive of files, and the
 * test starts them without systemd.
 */
import * as NodeFs from "node:fs"
import { parseEnv } from "node:util"
import { expect } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Command from "../support/Command.ts"
import * as Shell from "../support/Shell.ts"
import { blocksOf } from "../support/ShellBlocks.ts"

const guide = NodeFs.readFileSync(`${Command.root}/docs/guides/operate/deploy-a-state-machine.md`, "utf8")

/** The contents of n1.env, which are the guide's only `ini` block. */
const settings = guide.split("```ini\n")[1]!.split("```")[0]!.replace(/s3:.*/, "file:archive")

Command.scenario("a reader's state machine runs on three nodes with TLS, an archive and a backup", () =>
  Effect.gen(function* () {
    const page = yield* Shell.page("docs/guides/operate/deploy-a-state-machine.md")
    const { directory, localize, paste } = yield* Shell.open()
    /** Runs the COMMAND of node n's settings, as the unit would, with the files where they were made. */
    const start = (n: number) => {
      const text = NodeFs.readFileSync(`${directory}/n${n}.env`, "utf8")
        .replaceAll("/etc/effect-raft/node.", `n${n}.`)
        .replaceAll(/\/(etc\/effect-raft|usr\/local\/bin)\//g, "")
        .replace("/opt/seats/server.ts", `${Command.root}/examples/seats/server.ts`)
        .replace("/var/lib/effect-raft", `n${n}`)
      NodeFs.writeFileSync(`${directory}/installed-${n}.env`, text)
      return paste(parseEnv(text)["COMMAND"]!.replace("node", `node --env-file=installed-${n}.env`))
    }

    // Make the certificates and the three files of settings, and start the nodes.
    yield* paste(blocksOf("docs/guides/operate/tls.md")[0]!.code)
    NodeFs.writeFileSync(`${directory}/n1.env`, localize(settings))
    yield* paste(page.next())
    yield* Effect.forEach([1, 2, 3], start)
    const checkBlock = page.next()
    /** Runs a command with the two `export` lines of the guide's last block. Each paste is a new shell. */
    const pasteAsOperator = (command: string) => paste([...checkBlock.split("\n", 2), command].join("\n"))
    const awaitStatus = (expected: RegExp) =>
      Command.until(
        Effect.map(pasteAsOperator("npx effect-raft status || true"), ({ output }) => expected.test(output))
      )
    yield* awaitStatus(/( voter .*Healthy[^]*){3}/)

    // The guide's last block holds a seat, and takes a backup.
    yield* paste(checkBlock)
    expect((yield* pasteAsOperator(`npx effect-raft call Get '{"id":"a1"}'`)).output).toContain("ann")
    expect((yield* paste("npx effect-raft inspect first.backup")).output).toContain("app/Seats")
    yield* awaitStatus(/all writes are archived/)
  })
)
