/**
 * The file of `serve --reset-root-password`, as editors and shells save it. Each test writes a real file, and
 * parses only that flag.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import { expect, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as FileSystem from "effect/FileSystem"
import * as Redacted from "effect/Redacted"
import * as ServeFlags from "../../src/flags/ServeFlags.ts"

const parse = Effect.fnUntraced(
  function* (content: string | Uint8Array) {
    const fs = yield* FileSystem.FileSystem
    const file = yield* fs.makeTempFileScoped()
    yield* fs.writeFile(file, Buffer.from(content))
    const [, password] = yield* ServeFlags.flags.rootPassword.parse({
      flags: { "reset-root-password": [file] },
      arguments: []
    })
    return Redacted.value(password!)
  },
  Effect.scoped,
  Effect.provide(NodeServices.layer)
)

it.effect.each(["sé cret", "sé cret\n", "sé cret\r", "\uFEFFsé cret\r\n"])(
  "a byte order mark and a line end are not part of the password: %j",
  (content) => Effect.map(parse(content), (password) => expect(password).toBe("sé cret"))
)

it.effect.each([
  ["is empty", ""],
  ["is empty", "\uFEFF\r\n"],
  ["more than one line", "secret\n\n"],
  ["more than one line", "secret\r\nother"],
  ["white space", "secret \r\n"],
  ["another encoding", Buffer.from("\uFEFFsecret\r\n", "utf16le")],
  ["another encoding", Buffer.from("secreté", "latin1")],
  ["NUL character", Buffer.from("secret", "utf16le")]
] as const)("a file that would set another password is refused, without quoting it: %j", ([cause, content]) =>
  Effect.gen(function* () {
    const { message } = yield* Effect.flip(parse(content))
    expect(message).toContain(cause)
    expect(message).not.toContain("secret")
  })
)
