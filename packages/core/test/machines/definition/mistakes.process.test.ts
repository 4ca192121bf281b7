/**
 * Tests what the compiler and an editor show to someone who defines or calls a state machine. Both tests run
 * the real `tsc` on `support/mistakes/mistakes.ts`, a file that is full of deliberate type errors: the first
 * as a compiler, and the second as a language server.
 */
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { readFileSync } from "node:fs"
import { resolve } from "node:path"
import { pathToFileURL } from "node:url"
import { assert, describe, it } from "vitest"

const compiler = resolve(import.meta.dirname, "../../../../../node_modules/.bin/tsc")
const project = resolve(import.meta.dirname, "../../support/mistakes")

const mistakesFile = resolve(project, "mistakes.ts")
const mistakesText = readFileSync(mistakesFile, "utf8")

/** Matches `(line,column): error TS1234: message`, with the indented lines that explain the message. */
const compilerError = /\((\d+),\d+\): error TS\d+: (.*(?:\n .*)*)/g

/** Compiles the project, and returns its errors in the order of their lines. */
const listCompilerErrors = (): Promise<ReadonlyArray<{ readonly line: number; readonly message: string }>> =>
  new Promise((done) => {
    // The compiler is expected to fail, so only its output matters.
    execFile(compiler, ["-p", project, "--pretty", "false"], (_error, output) => {
      const matches = output.matchAll(compilerError)
      done(Array.from(matches, ([, line, message]) => ({ line: Number(line), message: message! })))
    })
  })

/** The number of the first line of `mistakes.ts` that contains `text`, counted from 1. */
const lineWith = (text: string) => mistakesText.split("\n").findIndex((line) => line.includes(text)) + 1

describe("a mistake in a definition or a call", () => {
  it("is reported by the compiler once, at its line, with the reason", async () => {
    // One row for each mistake, in the order of the file. The text is only there to find the mistake's line.
    // Names such as `AddItsSchemaToTheMethodAsError` are types that exist to put advice into these messages.
    const expected: ReadonlyArray<readonly [textInLine: string, message: RegExp]> = [
      ["wrong reply", /^Type 'string' is not assignable to type 'number'/],
      ["no reply", /\n +Property 'success' is missing in type '\{ readonly state: number; \}'/],
      ["no handler", /^Type '\{ payload: .* is not assignable/],
      ["undeclared error", /Type 'Poor' is not assignable to type '.*AddItsSchemaToTheMethodAsError/],
      ["misspelt key", /'sucess' does not exist.* Did you mean to write 'success'\?$/],
      ["unknown field", /^Property 'bye' does not exist on type '\{ readonly by: number; \}'/],
      ["wrong state", /^Type 'string' is not assignable to type 'number'/],
      ["wrong answer", /^Type 'string' is not assignable to type 'ReadResult<number, /],
      ["wrong initial state", /^Type 'string' is not assignable to type 'number'/],
      ["bare state", /^Type 'number' is not assignable to type /],
      ["an effect", /^Type 'Effect<.* is not assignable to type 'ApplyResult</],
      ["undeclared reply", /^Type 'number' is not assignable to type 'void/],
      ["misspelt field", /is not assignable to type '"a field that the state lacks"'/],
      ["list of errors", /^Type '.*typeof Poor.*' is not assignable/],
      ["error of a query", /Type 'Poor' is not assignable to type '.*AddItsSchemaToTheMethodAsError/],
      ["incomplete migration", /^Property 'count' is missing in type '\{ total: number; \}'/],
      ["no migration", /\n +Property 'migrate' is missing/],
      ["lost command", /\n +Property 'Add' is missing .* 'DefineForNewStateOrListInWithout</],
      ["lost query", /Property 'Total' is missing .* 'DefineForNewStateOrListInWithout</],
      ["misspelt without", /^Type '"Ad"' is not assignable to type '"Add" \| /],
      ["wrong inherited state", /^Type 'string' is not assignable to type 'number'/],
      ["dropped, but scheduled", /^Argument of type '"Add"' is not assignable/],
      ["dropped, but called", /^Property 'Add' does not exist/],
      ["changed field", /Property 'Add' is missing .* 'DefineForNewStateOrListInWithout</],
      [
        "error of the previous handler",
        /Type 'Poor' is not assignable to type '.*AddItsSchemaToTheMethodAsError/
      ],
      ["payload of the previous handler", /Property 'by' is missing/],
      ["no previous handler", /^'previous' is of type 'unknown'/],
      ["field with a service", /^Type '\{ withService: .* is not assignable/],
      ["error in one branch", /Type 'Poor' is not assignable to type '.*AddItsSchemaToTheMethodAsError/],
      ["NodeRaft.launch", /^Argument .*use Layer.provideMerge for the node, not Layer.provide/],
      ["bank.Withdraw", /^Property 'Withdraw' does not exist/],
      ['bank.Deposit({ to: "a" })', /^Property 'amount' is missing in type '\{ to: string; \}'/],
      ['amount: "1"', /^Type 'string' is not assignable to type 'number'/],
      ["export const total", /^Type 'Effect<void, RaftError, Bank>' is not assignable/]
    ]
    const errors = await listCompilerErrors()
    assert.deepStrictEqual(
      errors.map(({ line }) => line),
      expected.map(([text]) => lineWith(text))
    )
    for (const [position, [, pattern]] of expected.entries()) assert.match(errors[position]!.message, pattern)
  })
})

describe('"go to definition" on the call of a method', () => {
  it("leads to the command in the state machine's definition", async () => {
    const server = spawn(compiler, ["--lsp", "--stdio"], { stdio: ["pipe", "pipe", "ignore"] })
    try {
      // Open the file, as an editor would.
      const client = new LanguageClient(server)
      const root = pathToFileURL(project).href
      await client.request("initialize", { processId: null, rootUri: root, capabilities: {} })
      client.notify("initialized", {})
      const uri = pathToFileURL(mistakesFile).href
      const textDocument = { uri, languageId: "typescript", version: 1, text: mistakesText }
      client.notify("textDocument/didOpen", { textDocument })

      // Put the cursor after the "D" of the first `bank.Deposit`. The protocol counts from 0.
      const linesBefore = mistakesText.slice(0, mistakesText.indexOf("Deposit")).split("\n")
      const position = { line: linesBefore.length - 1, character: linesBefore.at(-1)!.length + 1 }
      const found = await client.request("textDocument/definition", { textDocument, position })

      // The server may answer with one target or with a list.
      const [target] = [found].flat() as ReadonlyArray<LocationOrLink>
      const targetUri = target!.uri ?? target!.targetUri!
      const targetRange = target!.range ?? target!.targetSelectionRange!
      const bankLines = readFileSync(resolve(import.meta.dirname, "../../support/Bank.ts"), "utf8").split(
        "\n"
      )
      assert.match(targetUri, /support\/Bank\.ts$/)
      assert.match(bankLines[targetRange.start.line]!, /^ +Deposit: \{$/)
    } finally {
      server.kill()
    }
  })
})

interface Range {
  readonly start: { readonly line: number }
}

/** The protocol's `Location` has the first two of these fields, and its `LocationLink` has the other two. */
interface LocationOrLink {
  readonly uri?: string
  readonly range?: Range
  readonly targetUri?: string
  readonly targetSelectionRange?: Range
}

/** A client for the part of the Language Server Protocol that this test needs. */
class LanguageClient {
  private readonly server: ChildProcess
  /** The callbacks of the requests, by their ids. */
  private readonly pending = new Map<number, (result: unknown) => void>()
  /** The server's output that has not been parsed yet. */
  private received = Buffer.alloc(0)
  private nextId = 1

  constructor(server: ChildProcess) {
    this.server = server
    server.stdout!.on("data", (chunk: Buffer) => {
      this.received = Buffer.concat([this.received, chunk])
      this.readMessages()
    })
  }

  request(method: string, params: object): Promise<unknown> {
    const id = this.nextId++
    return new Promise((done) => {
      this.pending.set(id, done)
      this.send({ id, method, params })
    })
  }

  notify(method: string, params: object): void {
    this.send({ method, params })
  }

  private send(message: object): void {
    const body = JSON.stringify({ jsonrpc: "2.0", ...message })
    this.server.stdin!.write(`Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`)
  }

  /** Handles each complete message in `received`. A message is a header, an empty line and a JSON body. */
  private readMessages(): void {
    const separator = "\r\n\r\n"
    while (true) {
      const headerEnd = this.received.indexOf(separator)
      if (headerEnd === -1) return
      const header = this.received.toString("latin1", 0, headerEnd)
      const bodyStart = headerEnd + separator.length
      const bodyEnd = bodyStart + Number(/Content-Length: (\d+)/i.exec(header)![1])
      if (this.received.length < bodyEnd) return
      const message = JSON.parse(this.received.toString("utf8", bodyStart, bodyEnd)) as {
        readonly id?: number
        readonly method?: string
        readonly result?: unknown
      }
      this.received = this.received.subarray(bodyEnd)
      // A message without an id is a notification, which needs no answer.
      if (message.id === undefined) continue
      // A message with a method is a request, as when the server asks for its configuration. It gets none.
      if (message.method !== undefined) this.send({ id: message.id, result: null })
      else this.pending.get(message.id)?.(message.result)
    }
  }
}
