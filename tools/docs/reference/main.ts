/** `pnpm docs:reference`: writes four pages of docs/reference from the sources. A test fails while one is out of date. */
import { writeFileSync } from "node:fs"
import * as path from "node:path"
import { kvErrors, raftErrors } from "./Errors.ts"
import { limits } from "./Limits.ts"
import { metrics } from "./Metrics.ts"
import { settings } from "./Settings.ts"

export const folder = path.resolve(import.meta.dirname, "../../../docs/reference")

const page = (title: string, text: string) =>
  `# ${title}\n\n<!-- Generated from the source by \`pnpm docs:reference\`. -->\n\n${text}\n`

/** The text of each page, by its file name. */
export const pages = (): Readonly<Record<string, string>> => ({
  "settings.md": page(
    "Settings",
    `Write durations as \`"500 millis"\` and sizes as \`"4 MiB"\`. \`effect-raft serve --help\` lists the command's flags.
If an optional setting has no default in its table, its description says what it adds.

${settings()}`
  ),
  "limits.md": page(
    "Limits",
    `The [settings](settings.md) bound commands, queues and connections. These limits are constants.

${limits()}`
  ),
  "metrics.md": page(
    "Metrics",
    `A node serves these at \`/metrics\` for Prometheus; [monitoring](../guides/operate/monitoring.md) has alerts. Names that end in
\`_total\` are counters, those in \`_duration_seconds\` histograms, the others gauges. The \`raft_\` metrics have the labels
\`node\` and \`group\`, and [some have more](../../packages/core/src/internal/raft/trace/RaftMetrics.ts).

${metrics()}`
  ),
  "errors.md": page(
    "Errors",
    `## RaftError

Calls fail with a [\`RaftError\`](../../packages/core/src/RaftError.ts), which has a \`reason\` and an \`outcome\`. With
\`none\`, the command had no effect. With \`unknown\`, it may have, so a retry can apply it twice.

\`isRetryable\` says whether the same call may succeed later or at another node. If the outcome is \`unknown\`, retry a
command only with the \`idempotencyKey\` of its first attempt. In the table, "either" means that the reason's fields decide.

${raftErrors()}

## KvError

The store fails with a [\`KvError\`](../../packages/kv/src/KvError.ts). Its outcome is \`unknown\` only for \`OutcomeUnknown\`.

${kvErrors()}`
  )
})

if (import.meta.main)
  for (const [name, text] of Object.entries(pages())) writeFileSync(path.join(folder, name), text)
