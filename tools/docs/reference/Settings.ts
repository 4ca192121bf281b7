/** The options of nodes and clients, from their docstrings. */
import { fieldsOf } from "./Source.ts"
import { code, table } from "./Table.ts"

type Interface = readonly [file: string, name: string]

const http = "node/src/internal/http/Settings.ts"

const groups: ReadonlyArray<readonly [title: string, what: string, ...Array<Interface>]> = [
  [
    "Node",
    "The options of `NodeRaft.layer`",
    ["core/src/RaftNode.ts", "Options"],
    ["node/src/NodeRaft.ts", "Options"],
    [http, "Security"]
  ],
  [
    "Timeouts, backpressure and snapshots",
    "A node's option `config`",
    ["core/src/RaftConfig.ts", "RaftConfig"]
  ],
  ["HTTP server", "A node's option `http`", [http, "Options"]],
  [
    "Server for native clients",
    "A node's option `clients`",
    ["transport-tcp/src/TcpClientServer.ts", "Options"]
  ],
  ["Client", "The options of `NodeRaft.layerClient`", ["core/src/RaftConfig.ts", "ClientOptions"]]
]

const maxWords = 17

/** The first sentence, further ones while the text is short, and each that states a requirement. */
const summary = (sentences: ReadonlyArray<string>): string =>
  sentences
    .filter(
      (sentence, at) =>
        at === 0 ||
        /\bmust\b|^Requires/i.test(sentence) ||
        sentences.slice(0, at + 1).flatMap((text) => text.split(" ")).length <= maxWords
    )
    .join(" ")

const prefix = "Default: "

const rowOf = ({
  isRequired,
  name,
  sentences
}: ReturnType<typeof fieldsOf>[number]): ReadonlyArray<string> => {
  // A further default is for the case with which the sentence before it begins.
  const defaults = sentences
    .flatMap((text, at) => (text.startsWith(prefix) ? [{ text, before: sentences[at - 1] ?? "" }] : []))
    .map(({ before, text }, at) => {
      const value = text.slice(prefix.length, -1)
      return at === 0 ? value : `${before.split(",")[0]!.toLowerCase()} ${value}`
    })
  return [
    code(name),
    isRequired ? "required" : defaults.join("; ") || "none",
    summary(sentences.filter((text) => !text.startsWith(prefix)))
  ]
}

export const settings = (): string =>
  groups
    .map(([title, what, ...interfaces]) => {
      // As in TypeScript, a later interface replaces the field of an earlier one.
      const fields = new Map(
        interfaces.flatMap((found) => fieldsOf(...found)).map((field) => [field.name, field])
      )
      const rows = Array.from(fields.values(), rowOf)
      const link = `[full text](../packages/${interfaces[0]![0]})`
      return `### ${title}\n\n${what} (${link}).\n\n${table(["option", "default", "meaning"], rows)}`
    })
    .join("\n\n")
