/** The keys that the demo writes: `key=value` lines from standard input, or a built-in list. */
import { isUtf8 } from "node:buffer"
import * as Key from "@effect-raft/kv/Key"
import { defaultMaxValueBytes } from "@effect-raft/kv/Kv"
import { Console, Data, Effect, Stdio, Stream } from "effect"
import { show } from "../Story.ts"

class InvalidInput extends Data.TaggedError("InvalidInput")<{ readonly message: string }> {}

const builtIn = `paper/title=In Search of an Understandable Consensus Algorithm
paper/authors=Diego Ongaro and John Ousterhout
paper/year=2014`

/** The three bytes that some editors put at the start of a UTF-8 file, read as Latin-1. */
const byteOrderMark = /^\xef\xbb\xbf/

const maxInputBytes = 16 * 1024 * 1024

export const read = Effect.gen(function* () {
  const stdio = yield* Stdio.Stdio
  const stdin = Stream.mapError(
    stdio.stdin,
    () => new InvalidInput({ message: "Cannot read standard input. Use a pipe or a file" })
  )
  const chunks: Array<Uint8Array> = []
  let bytesRead = 0
  const readAll = Stream.runForEach(stdin, (chunk) => {
    chunks.push(chunk)
    bytesRead += chunk.length
    if (bytesRead <= maxInputBytes) return Effect.void
    return new InvalidInput({
      message: `Standard input is too long: at most ${maxInputBytes} bytes are allowed`
    })
  })
  // Some callers leave a pipe open and never write to it. Once data has arrived, wait for all of it.
  const giveUpIfSilent = Effect.flatMap(Effect.sleep("2 seconds"), () =>
    bytesRead === 0 ? Effect.void : Effect.never
  )
  if (!(yield* stdio.stdinIsTerminal)) yield* Effect.raceFirst(readAll, giveUpIfSilent)

  const entries = yield* parse(Buffer.concat(chunks))
  if (entries.size > 0) return entries
  yield* Console.log("No key=value lines arrived on standard input, so the demo writes a built-in list.\n")
  return yield* parse(Buffer.from(builtIn))
})

/** Skips blank lines. If a key occurs twice, the last value wins. */
const parse = Effect.fnUntraced(function* (input: Buffer) {
  const entries = new Map<string, Uint8Array>()
  // Latin-1 has one character for each byte, so values that are not text stay as they are.
  const lines = input.toString("latin1").replace(byteOrderMark, "").split(/\r?\n/)
  for (const [index, text] of lines.entries()) {
    if (text.trim() === "") continue
    const refuse = (why: string) =>
      new InvalidInput({ message: `Line ${index + 1} of standard input ${why}` })
    const line = Buffer.from(text, "latin1")
    const equalsIndex = line.indexOf("=")
    const hasKey = equalsIndex > 0 && isUtf8(line.subarray(0, equalsIndex))
    if (!hasKey) return yield* refuse(`is not key=value: ${show(line)}`)
    const key = new TextDecoder().decode(line.subarray(0, equalsIndex))
    const value = line.subarray(equalsIndex + 1)
    const problem = Key.validate(key) ?? validateSize(value)
    if (problem !== undefined) return yield* refuse(`cannot be stored: ${problem}`)
    entries.set(key, value)
  }
  return entries
})

const validateSize = ({ length }: Uint8Array) =>
  length > defaultMaxValueBytes
    ? `the value is ${length} bytes; the limit is ${defaultMaxValueBytes}`
    : undefined
