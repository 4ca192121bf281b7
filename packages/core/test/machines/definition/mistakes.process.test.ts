/** What the compiler and the editor say about the definition of a state machine. */
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { readFileSync } from "node:fs"
import { resolve } from "node:path"
import { pathToFileURL } from "node:url"
import { assert, describe, it } from "vitest"

const compiler = resolve(import.meta.dirname, "../../../../../node_modules/.bin/tsc")
const project = resolve(import.meta.dirname, "../../support/mistakes")

/** Each error with its indented explanation, by the line of the file. */
const errorsOf = (): Promise<ReadonlyArray<readonly [line: number, message: string]>> =>
  new Promise((done) => {
    execFile(compiler, ["-p", project, "--pretty", "false"], (_error, output) => {
      done(
        Array.from(output.matchAll(/\((\d+),\d+\): error TS\d+: (.*(?:\n .*)*)/g), ([, line, message]) => [
          Number(line),
          message!
        ])
      )
    })
  })

describe("a mistake in a definition or a call", () => {
  const lines = readFileSync(resolve(project, "mistakes.ts"), "utf8").split("\n")
  const lineWith = (text: string) => lines.findIndex((line) => line.includes(text)) + 1

  it("is reported once, at its line, with the reason", async () => {
    const expected: ReadonlyArray<readonly [at: string, message: RegExp]> = [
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
    const errors = await errorsOf()
    assert.deepStrictEqual(
      errors.map(([line]) => line),
      expected.map(([text]) => lineWith(text))
    )
    errors.forEach(([, message], i) => assert.match(message, expected[i]![1]))
  })
})

describe("the definition of a method", () => {
  it("is its command with the handler", async () => {
    const file = resolve(project, "mistakes.ts")
    const text = readFileSync(file, "utf8")
    const server = spawn(compiler, ["--lsp", "--stdio"], { stdio: ["pipe", "pipe", "ignore"] })
    try {
      const client = new LanguageClient(server)
      const root = pathToFileURL(project).href
      await client.request("initialize", { processId: null, rootUri: root, capabilities: {} })
      client.notify("initialized", {})
      const textDocument = { uri: pathToFileURL(file).href, languageId: "typescript", version: 1, text }
      client.notify("textDocument/didOpen", { textDocument })
      const before = text.slice(0, text.indexOf("Deposit"))
      const position = {
        line: before.split("\n").length - 1,
        character: before.length - before.lastIndexOf("\n")
      }
      const found = await client.request("textDocument/definition", { textDocument, position })
      const [place] = [found].flat() as ReadonlyArray<Place>
      const bank = readFileSync(resolve(import.meta.dirname, "../../support/Bank.ts"), "utf8").split("\n")
      assert.match(place!.uri ?? place!.targetUri!, /support\/Bank\.ts$/)
      assert.match(bank[(place!.range ?? place!.targetSelectionRange!).start.line]!, /^ +Deposit: \{$/)
    } finally {
      server.kill()
    }
  })
})

interface Range {
  readonly start: { readonly line: number }
}

/** A location or a link to one. */
interface Place {
  readonly uri?: string
  readonly range?: Range
  readonly targetUri?: string
  readonly targetSelectionRange?: Range
}

/** The part of the Language Server Protocol that this test needs. */
class LanguageClient {
  private readonly server: ChildProcess
  private readonly pending = new Map<number, (result: unknown) => void>()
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

  private readMessages(): void {
    while (true) {
      const headerEnd = this.received.indexOf("\r\n\r\n")
      if (headerEnd === -1) return
      const bytes = Number(/Content-Length: (\d+)/i.exec(this.received.toString("latin1", 0, headerEnd))![1])
      const bodyEnd = headerEnd + 4 + bytes
      if (this.received.length < bodyEnd) return
      const message = JSON.parse(this.received.toString("utf8", headerEnd + 4, bodyEnd)) as {
        readonly id?: number
        readonly method?: string
        readonly result?: unknown
      }
      this.received = this.received.subarray(bodyEnd)
      // The server asks for its configuration; it gets none.
      if (message.method !== undefined && message.id !== undefined)
        this.send({ id: message.id, result: null })
      else if (message.id !== undefined) this.pending.get(message.id)?.(message.result)
    }
  }
}
